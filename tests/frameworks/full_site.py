"""The Django site and Celery application of test_full_cache.py."""

import os

import distkv.contrib.celery  # noqa: F401 (registers the scheme)
from celery import Celery
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.decorators.cache import cache_page

LOCATION = os.environ["LOCATION"]
CACHE = {"BACKEND": "distkv.contrib.django.Cache", "LOCATION": LOCATION}

settings.configure(
    ALLOWED_HOSTS=["*"],
    CACHES={"default": CACHE | {"OPTIONS": {"max_size": os.environ["MAX_SIZE"]}}},
    SESSION_ENGINE="distkv.contrib.django",
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="test",
)
celery = Celery(broker=LOCATION)


def record(order: str) -> None:
    with open("orders", "a") as orders:
        orders.write(order + "\n")


record_task = celery.task(record, name="record")


@cache_page(86400)
def page(request: HttpRequest) -> HttpResponse:
    return HttpResponse(os.urandom(int(request.GET["bytes"])))


def order(request: HttpRequest) -> HttpResponse:
    request.session["orders"] = count = request.session.get("orders", 0) + 1
    record_task.delay(request.GET["id"])
    return HttpResponse(str(count))


urlpatterns = [path("page", page), path("order", order)]
app = get_wsgi_application()
