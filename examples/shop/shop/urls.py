"""The shop's only page."""

from django.http import HttpResponse
from django.urls import path

from shop.models import Product


def list_products(_request):
    lines = (f"{product}\n" for product in Product.objects.order_by("name"))
    return HttpResponse(lines, content_type="text/plain")


urlpatterns = [path("", list_products)]
