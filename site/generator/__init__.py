"""Builds the site from the Markdown of the repository, which stays as GitHub shows it."""
