"""Workers that do not do as they should."""

import time


def picky(input_queue, api_client):
    """Gives values back, and raises over the text "boom"."""
    while (item := input_queue.get()) is not None:
        value, future = item if isinstance(item, tuple) and len(item) == 2 else (item, None)
        if value == "boom":
            raise RuntimeError("it was a bomb")
        if future:
            future.set_result(value)


def silent(input_queue, api_client):
    """Takes everything and answers nothing."""
    while input_queue.get() is not None:
        pass


def stuck(input_queue, api_client):
    """Looks into its mailbox much too late."""
    time.sleep(3)


def brief(input_queue, api_client):
    """Ends at once."""
