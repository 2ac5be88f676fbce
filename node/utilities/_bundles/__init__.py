"""Utilities that are plain functions of several goods, and of which only the values are known."""
