"""The Django application, which provides the management command."""

from django.apps import AppConfig


class TierQConfig(AppConfig):
    name = "tierq.django"
    label = "tierq"
    verbose_name = "TierQ"
