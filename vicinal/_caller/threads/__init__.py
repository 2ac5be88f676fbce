"""The threads in which agents run inside this process: how they are debugged, and how they are stopped."""
