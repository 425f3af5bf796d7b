from django.db import models


class Order(models.Model):
    id = models.BigIntegerField(primary_key=True)
    amount = models.IntegerField()


class Invoice(models.Model):
    order = models.OneToOneField(Order, models.PROTECT, primary_key=True)
    amount = models.IntegerField()

    class Meta:
        db_table = "invoices"
