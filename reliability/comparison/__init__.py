"""Gives two builds of Kimberlite the same seeded work, and compares what they do.

Each section is a module with a function `observe`, which runs once per build, in a process that
has that build's SDK. The modules that judge the observations import no SDK.
"""
