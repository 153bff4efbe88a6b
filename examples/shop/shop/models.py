"""What the shop sells."""

from django.db import models


class Product(models.Model):
    """A product and its price."""

    name = models.CharField(max_length=100, unique=True)
    cents = models.PositiveIntegerField()

    def __str__(self):
        return f"{self.name}: {self.cents} cents"
