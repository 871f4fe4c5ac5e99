"""A Django project that uses a channel layer in all usual ways. Its settings are in the variable LAYER."""
