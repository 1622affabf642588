"""Encodes values for messages: as JSON where that preserves them, otherwise as a signed pickle.

Reading a pickle can run code, so only pickles with the signature of the same script are read.
"""

import base64
import hashlib
import hmac
import math
import os
import pickle
from typing import Any, Optional

#: Environment variable with the path of the key that a script shares with its workers.
KEY_FILE = "STEERSMAN_KEY_FILE"
_PICKLE = "steersman.io/pickle"
_SIGNATURE = "signature"


def _is_json(value: Any) -> bool:
    """Returns whether JSON preserves a value. It does not preserve tuples, for example."""
    if value is None or type(value) in (bool, int, str):
        return True
    if type(value) is float:
        return math.isfinite(value)
    if type(value) is list:
        return all(map(_is_json, value))
    if type(value) is dict:
        return _PICKLE not in value and all(type(key) is str and _is_json(item) for key, item in value.items())
    return False


class Values:
    """Encodes and decodes values with the key of a script."""

    def __init__(self, key: Optional[bytes]):
        self._key = key

    @classmethod
    def from_environment(cls) -> "Values":
        """Reads the key that the script has passed to its worker."""
        path = os.environ.get(KEY_FILE)
        if not path or not os.path.exists(path):
            return cls(None)
        with open(path, "rb") as file:
            return cls(file.read())

    def _sign(self, text: str) -> str:
        assert self._key is not None
        return hmac.new(self._key, text.encode(), hashlib.sha256).hexdigest()

    def write(self, value: Any) -> Any:
        """Returns a JSON-compatible value."""
        if _is_json(value):
            return value
        if self._key is None:
            kind = type(value).__name__
            raise TypeError(f"a {kind} can be sent only to workers of the same script: use a JSON-compatible value")
        text = base64.b64encode(pickle.dumps(value)).decode()
        return {_PICKLE: text, _SIGNATURE: self._sign(text)}

    def read(self, value: Any) -> Any:
        """Returns the decoded value."""
        if not isinstance(value, dict) or _PICKLE not in value:
            return value
        text, signature = str(value[_PICKLE]), str(value.get(_SIGNATURE))
        if self._key is None or not hmac.compare_digest(self._sign(text), signature):
            raise ValueError("a Python value of another script is rejected: use a JSON-compatible value")
        return pickle.loads(base64.b64decode(text))
