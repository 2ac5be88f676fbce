"""The code of APEX that runs inside an agent."""
