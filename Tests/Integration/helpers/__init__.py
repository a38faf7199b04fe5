"""What the integration suites share, by subject."""
