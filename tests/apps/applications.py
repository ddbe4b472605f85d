"""The applications, their installation, and their server processes."""

import fcntl
import hashlib
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import venv
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.balancer import STOP_WITHIN_S, until
from testbed.loopback import free_address, free_port

TREE = Path(__file__).parents[2]
LOCK = TREE / "requirements" / "apps.lock"
ENVIRONMENT = (TREE / ".programs" / "apps").resolve()

NGINX_CONFIG = """
daemon off;
user root;  # ignored unless root starts nginx, whose workers could not read the test's directory otherwise
pid nginx.pid;
events {}
http {
    access_log access.log;
    client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    server {
        listen %s:%d %s;
        root %s;
        %s
    }
}
"""


@dataclass(frozen=True)
class Application:
    """`command` serves `page` to clients that send `host`; a burst of work requests `work`.

    `rate` must not overload a server on a busy machine. An overloaded uvicorn closes keep-alive connections that have
    an unread request, and then chance decides which balancer loses more.
    """

    name: str
    command: str
    page: str = "/"
    work: str = "/"
    host: str = "shop.example.org"
    rate: int = 25
    nginx_directives: str | None = None
    nginx_listen: str = ""


_GUNICORN = "gunicorn --bind {address}:{port}"
_DJANGO = _GUNICORN + " mysite.wsgi"
_LOGIN = "/admin/login/"

# A new project accepts only local host names. Its pages cost much more CPU time than the others.
DJANGO = Application("django", _DJANGO, host="localhost", work=_LOGIN, rate=10)
DJANGO_PRODUCTION = Application(
    "django-production", _DJANGO + " --env DJANGO_SETTINGS_MODULE=django_production", _LOGIN, _LOGIN, rate=10
)
DJANGO_HTTPS = Application("django-https", _DJANGO + " --env DJANGO_SETTINGS_MODULE=django_https", _LOGIN)
FLASK = Application("flask", _GUNICORN + " flask_site:app", work="/sleep/0.1")
FLASK_TWO_WORKERS = replace(FLASK, command=FLASK.command + " --workers 2")
FLASK_SHORT_BACKLOG = replace(FLASK, command=FLASK.command + " --backlog 128")
SLOW_HOME_PAGE = Application("slow-home-page", _GUNICORN + " slow_site:app")
FASTAPI = Application("fastapi", "uvicorn --host {address} --port {port} fastapi_site:app", work="/sleep/1.5")
NODE = Application("node", "node {sites}/node_site.js {address} {port}", work="/sleep/1.5")
NODE_LISTENS_EARLY = replace(NODE, command=NODE.command + " 1500")
WEBSOCKETS = Application("websockets", "python {sites}/websockets_site.py {address} {port}")
NGINX = Application("nginx", "nginx -e stderr -p . -c nginx.conf", nginx_directives="location /drop { return 444; }")
BEHIND_LOGIN = replace(NGINX, name="behind-login", nginx_directives="auth_basic shop; auth_basic_user_file users;")


def install():
    """Install the locked packages into an environment of their own, unless it already has them."""
    digest = hashlib.sha256(LOCK.read_bytes() + f"{ENVIRONMENT} {sys.version}".encode()).hexdigest()
    stamp = ENVIRONMENT / ".ready"
    with LOCK.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # each worker of pytest calls this
        if stamp.exists() and stamp.read_text() == digest:
            return
        venv.create(ENVIRONMENT, clear=True, symlinks=True, with_pip=True)
        pip = [ENVIRONMENT / "bin" / "python", "-m", "pip", "install", "--quiet", "--no-input"]
        subprocess.run([*pip, "--require-hashes", "--only-binary", ":all:", "-r", LOCK], check=True, timeout=600)
        stamp.write_text(digest)


def create_sites(directory):
    """Fill a directory with the files of `sites` and a new Django project."""
    shutil.copytree(Path(__file__).with_name("sites"), directory, dirs_exist_ok=True)
    (directory / "index.html").write_text("Hello")
    subprocess.run([ENVIRONMENT / "bin" / "django-admin", "startproject", "mysite", directory], check=True, timeout=120)


class Server:
    """One server of an application, with its workers in a process group, on a loopback address of its own."""

    def __init__(self, application, sites, parent):
        self.address = free_address()
        self.port = free_port(self.address)
        self.name = "web-" + self.address.replace(".", "-")
        self.directory = parent / self.name
        self.directory.mkdir()
        self._sites = sites
        words = shlex.split(application.command)
        self._command = [word.format(address=self.address, port=self.port, sites=sites) for word in words]
        self._process = None
        if application.nginx_directives is not None:
            config = NGINX_CONFIG % (
                self.address,
                self.port,
                application.nginx_listen,
                sites,
                application.nginx_directives,
            )
            (self.directory / "nginx.conf").write_text(config)
            (self.directory / "users").write_text("user:{PLAIN}password\n")

    @property
    def log(self):
        """The output since the last start."""
        return (self.directory / "output.log").read_text(errors="replace")

    def spawn(self):
        environ = {
            "PATH": f"{ENVIRONMENT / 'bin'}:{os.environ['PATH']}:/usr/sbin",
            "PYTHONPATH": str(self._sites),
            "HOME": str(self.directory),
        }
        with (self.directory / "output.log").open("wb") as log:
            self._process = subprocess.Popen(
                self._command,
                cwd=self.directory,
                env=environ,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )

    def wait_listening(self):
        def listens():
            assert self._process.poll() is None, self.log
            with socket.socket() as probe:
                return probe.connect_ex((self.address, self.port)) == 0

        until(listens, f"{self.name} to listen", details=lambda: self.log)

    def stop(self):
        """Stop the server as a service manager does."""
        self._process.terminate()
        self._process.wait(STOP_WITHIN_S)

    def freeze(self):
        """Make the server and its workers hang. The kernel still accepts connections."""
        os.killpg(self._process.pid, signal.SIGSTOP)

    def thaw(self):
        os.killpg(self._process.pid, signal.SIGCONT)

    def crash(self):
        """Kill the server and its workers, without waiting for their end."""
        if self._process is not None and self._process.returncode is None:
            os.killpg(self._process.pid, signal.SIGKILL)

    def kill(self):
        self.crash()
        if self._process is not None:
            self._process.wait(STOP_WITHIN_S)
