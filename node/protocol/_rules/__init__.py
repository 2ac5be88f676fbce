"""What the public rules mean to every mode: messages, links, the world and stopping."""
