"""A Django site whose sessions and rate limit are in distkv.

SECRET_KEY=change-me LOCATION=./web-data gunicorn --preload -w 4 web_django:app
"""

import os

from django.conf import settings
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path

REQUESTS_PER_HOUR = int(os.environ.get("REQUESTS_PER_HOUR", "100"))

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "distkv.contrib.django.Cache",
            "LOCATION": os.environ.get("LOCATION", "./web-data"),
            "OPTIONS": {"max_size": "1GiB"},
        }
    },
    SESSION_ENGINE="distkv.contrib.django",
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY=os.environ["SECRET_KEY"],
)


def count_request(address: str) -> int:
    """The number of this request in the hour since the address's first."""
    while True:
        try:
            return cache.incr(f"requests/{address}")
        except ValueError:
            cache.add(f"requests/{address}", 0, timeout=3600)


def visit(request: HttpRequest) -> JsonResponse:
    """Counts the visits of a session, within the rate limit."""
    number = count_request(request.META["REMOTE_ADDR"])
    allowed = number <= REQUESTS_PER_HOUR
    if allowed:
        request.session["visits"] = request.session.get("visits", 0) + 1
    answer = {"request": number, "visits": request.session.get("visits", 0)}
    return JsonResponse(answer, status=200 if allowed else 429)


urlpatterns = [path("", visit)]
app = get_wsgi_application()
