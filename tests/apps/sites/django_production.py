from mysite.settings import *  # noqa: F403  the project of `django-admin startproject mysite`

DEBUG = False
ALLOWED_HOSTS = ["shop.example.org"]
