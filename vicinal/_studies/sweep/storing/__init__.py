"""Keep a sweep's rows on disk, and decide which of them a later call may reuse."""
