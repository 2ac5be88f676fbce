"""The data of a finished run, as judges and figures receive it."""
