#!/usr/bin/python3
"""Django that forces HTTPS. It is ill while the file `ill` exists, and the version `slow` takes time to get ready."""

import time
from pathlib import Path

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

VERSION = Path("VERSION").read_text().strip()
READY_AT = time.monotonic() + (20 if VERSION == "slow" else 0)

settings.configure(
    ALLOWED_HOSTS=["secure.example.org"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.middleware.security.SecurityMiddleware"],
    SECRET_KEY=__name__,
    SECURE_SSL_REDIRECT=True,
    SECURE_PROXY_SSL_HEADER=("HTTP_X_FORWARDED_PROTO", "https"),
)
application = get_wsgi_application()


def page(_request):
    is_well = time.monotonic() >= READY_AT and not Path("ill").exists()
    return HttpResponse(VERSION, status=200 if is_well else 503)


urlpatterns = [path("", page), path("up", page)]
