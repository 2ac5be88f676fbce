"""Message loss, delay and disconnection, in virtual time and on real connections."""
