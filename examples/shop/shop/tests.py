"""The shop's tests, which need PostgreSQL."""

from django.test import TestCase

from shop.models import Product


class PageTests(TestCase):
    """The list of products."""

    def test_price_is_shown(self):
        Product.objects.create(name="Honey", cents=500)
        self.assertContains(self.client.get("/"), "Honey: 500 cents")
