#!/usr/bin/python3
"""A shop in Django, which keeps its orders as sessions. The file VERSION can break its page or its worker."""

import os
import signal
import socket
import sys
from pathlib import Path

from django.apps import apps
from django.conf import settings
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
from django.utils import timezone

VERSION = Path("VERSION").read_text().strip()
DATABASE = {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "postgres", "CONN_MAX_AGE": 60}

settings.configure(
    ALLOWED_HOSTS=["shop.example.org", ".preview.example.org"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
    INSTALLED_APPS=["django.contrib.sessions"],
    DATABASES={"default": DATABASE | {"HOST": os.environ["DB_HOST"], "PASSWORD": os.environ["DB_PASSWORD"]}},
)
application = get_wsgi_application()


def orders(request):
    stored = apps.get_model("sessions.Session").objects
    if request.method == "POST":
        stored.create(session_key=os.urandom(8).hex(), expire_date=timezone.now())
    return HttpResponse(
        f"{VERSION} {socket.gethostname()} {stored.count()}", status=500 if VERSION == "bad-web" else 200
    )


urlpatterns = [path("", lambda _: HttpResponse("shop")), path("orders", orders)]

if __name__ == "__main__" and sys.argv[1] == "work":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    print(f"working with {VERSION}", flush=True)  # noqa: T201
    if VERSION == "bad-worker":
        sys.exit(1)
    signal.pause()
elif __name__ == "__main__":
    execute_from_command_line()
