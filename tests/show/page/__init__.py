"""Tests of the web page that shows a run."""
