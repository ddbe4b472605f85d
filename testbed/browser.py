"""A real browser without a screen: Chromium, controlled by its own driver.

    with browser() as chromium:
        chromium.look(url, Look(width=360, dark=True))
        chromium.text("#services")

A `Look` has the properties that differ between readers: width, light or dark, JavaScript, and motion.
"""

import base64
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement

from testbed.polling import until

WITHIN_S = 60.0
POLL_S = 0.01

_OF_THE_TOOLBAR = ("WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "InitialWebUI")
_OF_FURTHER_PROCESSES = ("BackForwardCache", "SpareRendererForSitePerProcess", "RenderDocument")
_SAVES_CPU = (
    "--kiosk",
    "--renderer-process-limit=1",
    "--disable-site-isolation-trials",
    "--disable-features=" + ",".join(_OF_THE_TOOLBAR + _OF_FURTHER_PROCESSES),
)
"""Without these, Chromium draws a toolbar that nobody sees, and starts a process for each page."""


@dataclass(frozen=True, slots=True)
class Look:
    """The screen and the preferences of a reader."""

    width: int = 1280
    height: int = 900
    dark: bool = False
    javascript: bool = True
    still: bool = False
    scale: float = 1.0


class Browser:
    """One window of a running Chromium."""

    def __init__(self, driver: webdriver.Chrome) -> None:
        self._driver = driver

    # --- pages --------------------------------------------------------------------------------------------------

    def look(self, url: str, look: Look = Look()) -> None:
        """Open a page with this look, and drop earlier messages of the console."""
        if self._driver.current_url != "about:blank":
            self.leave()
        self.console_messages()
        screen = {"width": look.width, "height": look.height, "deviceScaleFactor": look.scale, "mobile": False}
        self._command("Emulation.setDeviceMetricsOverride", screen)
        preferred = {
            "prefers-color-scheme": "dark" if look.dark else "light",
            "prefers-reduced-motion": "reduce" if look.still else "no-preference",
        }
        features = [{"name": name, "value": value} for name, value in preferred.items()]
        self._command("Emulation.setEmulatedMedia", {"features": features})
        self._command("Emulation.setScriptExecutionDisabled", {"value": not look.javascript})
        self._command("Animation.setPlaybackRate", {"playbackRate": 1})
        self._driver.get(url)

    @contextmanager
    def elsewhere(self) -> Iterator[None]:
        """Show another tab meanwhile; the page is hidden, but still runs."""
        here = self._driver.current_window_handle
        self._driver.switch_to.new_window("tab")
        try:
            yield
        finally:
            self._driver.close()
            self._driver.switch_to.window(here)

    def hold_animations(self) -> None:
        """Stop the clock of this page's animations, so that none ends before the test has looked at it."""
        self._command("Animation.setPlaybackRate", {"playbackRate": 0})

    def leave(self) -> None:
        """Open an empty page, so that the browser sends no requests to a server that is about to end."""
        self._driver.get("about:blank")

    def screenshot(self, path: Path) -> None:
        """Save a picture of the screen."""
        taken = self._command("Page.captureScreenshot", {"format": "png"})
        path.write_bytes(base64.b64decode(taken["data"]))

    # --- content ------------------------------------------------------------------------------------------------

    @property
    def title(self) -> str:
        """The page's title."""
        return self._driver.title

    def text(self, selector: str = "body") -> str:
        """Return the visible text of the first element of this selector."""
        return self._driver.find_element(By.CSS_SELECTOR, selector).text

    def texts(self, selector: str) -> list[str]:
        """Return the visible texts of all elements of this selector."""
        found = "return [...document.querySelectorAll(arguments[0])].map((each) => each.innerText.trim())"
        texts: list[str] = self.evaluate(found, selector)
        return texts

    def element(self, selector: str) -> WebElement:
        """Return the first element of this selector."""
        return self._driver.find_element(By.CSS_SELECTOR, selector)

    def evaluate(self, script: str, *arguments: object) -> Any:
        """Run a script of the test, also if the page's own scripts are disabled; return its result."""
        return self._driver.execute_script(script, *arguments)

    def evaluate_later(self, script: str, *arguments: object) -> Any:
        """Run a script; return the value that it passes to its function `done`."""
        return self._driver.execute_async_script(f"const done = arguments[arguments.length - 1]; {script}", *arguments)

    def press(self, *keys: str) -> None:
        """Type keys into the element with the focus."""
        webdriver.ActionChains(self._driver).send_keys(*keys).perform()

    def console_messages(self) -> list[str]:
        """Return the console's messages since the last call: errors, violations of the policy, and warnings."""
        entries = self._driver.get_log("browser")  # type: ignore[no-untyped-call]  # the only untyped method
        return [str(entry["message"]) for entry in entries]

    def until[T](self, condition: Callable[[Browser], T], what: str, within: float = WITHIN_S) -> T:
        """Evaluate the condition until it is true, and return its result."""

        def evaluated() -> T | None:
            try:
                return condition(self)
            except StaleElementReferenceException:  # the page was updated during the evaluation
                return None

        found = until(evaluated, what, within, details=lambda: f"the page has the text:\n{self.text()}", every_s=POLL_S)
        return cast("T", found)

    def roles(self) -> list[tuple[str, str]]:
        """Return role and name of each element that a screen reader finds, in order."""
        nodes = self._command("Accessibility.getFullAXTree", {})["nodes"]
        return [
            (str(node["role"]["value"]), str(node.get("name", {}).get("value", "")))
            for node in nodes
            if not node["ignored"]
        ]

    def _command(self, name: str, parameters: dict[str, Any]) -> dict[str, Any]:
        answer: dict[str, Any] = self._driver.execute_cdp_cmd(name, parameters)
        return answer


@contextmanager
def browser() -> Iterator[Browser]:
    """Run a Chromium meanwhile."""
    options = webdriver.ChromeOptions()
    options.binary_location = _program("chromium")
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    for argument in ("--headless=new", "--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars", *_SAVES_CPU):
        options.add_argument(argument)
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")  # root cannot use the sandbox, and these pages are our own
    driver = webdriver.Chrome(options=options, service=Service(_program("chromedriver")))
    try:
        yield Browser(driver)
    finally:
        driver.quit()


def _program(name: str) -> str:
    path = shutil.which(name)
    if path is None:
        raise FileNotFoundError(f"{name} is not installed; `make browser` installs it")
    return path
