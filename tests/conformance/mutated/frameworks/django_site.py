"""A Django site that responds to each bad request with a 4xx status, and logs the exception."""

import logging
import secrets
from typing import Any

from django import forms
from django.conf import settings
from django.core.exceptions import BadRequest, PermissionDenied, ValidationError
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

log = logging.getLogger("shop.views")
logging.basicConfig(level="INFO", format="%(levelname)s %(asctime)s %(name)s %(message)s")
settings.configure(ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, SECRET_KEY=secrets.token_hex(), USE_I18N=False)


def home(_: Any) -> Any:
    return HttpResponse("ok")


def order(request: Any) -> Any:
    try:
        forms.IntegerField(min_value=1).clean(request.GET.get("quantity"))
    except ValidationError:
        log.exception("Could not place the order")
        return HttpResponse("invalid quantity", status=400)
    return HttpResponse("ok")


def search(request: Any) -> Any:
    """Leaves the logging to Django."""
    try:
        return HttpResponse(f"ok, page {int(request.GET['page'])}")
    except (KeyError, ValueError) as error:
        raise BadRequest("Invalid page") from error


def staff(_: Any) -> Any:
    raise PermissionDenied


urlpatterns = [path("", home), path("order", order), path("search", search), path("staff", staff)]
application = get_wsgi_application()
