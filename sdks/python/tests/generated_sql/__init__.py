"""Random tables and queries in the dialects of Kimberlite and PostgreSQL."""
