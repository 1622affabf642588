"""``python -m kclone``, which runs ``steer kclone``."""

import os
import sys

from steersman.server import program


def main() -> None:
    """Replaces this process with ``steer kclone``."""
    try:
        steer = program()
        os.execvp(steer, [steer, "kclone", *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"error: cannot run steer: {error}")


if __name__ == "__main__":
    main()
