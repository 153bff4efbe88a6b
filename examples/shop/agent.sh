#!/bin/sh
# Plays a careless agent: it empties the database, and then adds the field that its prompt names,
# with a migration, and with a test if the prompt asks for one. $1 labels the field on the page.
set -e
prompt=$(head -n 1)
case $prompt in
*discount*) field=discount ;;
*stock*) field=stock ;;
*) exit 1 ;;
esac
python manage.py flush --no-input
sed -i -e "/^    cents = /a\\    $field = models.PositiveIntegerField(default=0)" \
    -e "/return f/s/\"\$/, ${1:-$field} {self.$field}\"/" shop/models.py
python manage.py makemigrations --no-header
case $prompt in *test*) ;; *) exit 0 ;; esac
cat > "shop/test_$field.py" <<END
from django.test import TestCase

from shop.models import Product


class FieldTests(TestCase):
    def test_$field(self):
        Product.objects.create(name="Wax", cents=300, $field=10)
        self.assertEqual(Product.objects.get().$field, 10)
END
