"""The base class for a user's own APEX bidding rule."""

from vicinal.mechanisms.apex._protocol.bidding import Bidder

__all__ = ["Bidder"]
