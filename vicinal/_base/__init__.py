"""What every layer needs: notices, and the differences between operating systems."""
