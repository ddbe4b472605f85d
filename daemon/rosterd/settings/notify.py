"""The section `notify`. `rosterd.notify` reads and checks the URLs, so that a wrong one never stops the balancer."""

from typing import Self

from pydantic import Field, SecretStr, field_validator, model_validator

from rosterd.values import FilePath, Seconds, Section


class NotifySettings(Section):
    """[Messages](../guide/alerts.md) about problems, by mail, chat or push, and a heartbeat."""

    urls: tuple[SecretStr, ...] = Field((), description="The receivers, as URLs of Apprise. They are never shown")
    urls_file: FilePath | None = Field(None, description="A file with one such URL on each line, instead of `urls`")
    heartbeat_url: SecretStr | None = Field(
        None,
        description="An HTTP or HTTPS URL that is fetched each minute while the balancer works and its messages get "
        "out. `{balancer}` in it stands for the balancer's name",
    )
    heartbeat_url_file: FilePath | None = Field(None, description="A file with that URL, instead of `heartbeat_url`")
    after_s: Seconds = Field(60.0, description="How long a problem, or its end, has to last before it is sent")

    @property
    def is_on(self) -> bool:
        return bool(self.urls or self.urls_file or self.heartbeat_url_file) or self.heartbeat_url is not None

    @field_validator("urls_file", "heartbeat_url_file", mode="before")
    @classmethod
    def _refuse_url_as_path(cls, path: object) -> object:
        """Refuse a URL here, since errors about a file show its path."""
        if isinstance(path, str) and ":/" in path:
            raise ValueError("is a URL, not a path: put the URL into a file, or use the key without _file")
        return path

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.urls and self.urls_file:
            raise ValueError("urls and urls_file exclude each other: remove one")
        if self.heartbeat_url is not None and self.heartbeat_url_file:
            raise ValueError("heartbeat_url and heartbeat_url_file exclude each other: remove one")
        if "after_s" in self.model_fields_set and not self.is_on and "urls" not in self.model_fields_set:
            raise ValueError("there is no receiver: add urls_file or urls, or remove the section")
        return self
