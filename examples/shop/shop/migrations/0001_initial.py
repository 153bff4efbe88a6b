"""Create the table of products."""

from django.db import migrations, models


class Migration(migrations.Migration):
    """The first schema."""

    initial = True
    operations = [
        migrations.CreateModel(
            name="Product",
            fields=[
                (
                    "id",
                    models.BigAutoField(
                        auto_created=True, primary_key=True, serialize=False, verbose_name="ID"
                    ),
                ),
                ("name", models.CharField(max_length=100, unique=True)),
                ("cents", models.PositiveIntegerField()),
            ],
        ),
    ]
