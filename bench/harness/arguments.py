"""Types of command-line arguments."""

import argparse
import os
import re
from pathlib import Path


def absolute(text: str) -> Path:
    return Path(text).expanduser().resolve()


def binary(text: str) -> Path:
    path = absolute(text)
    if not path.is_file() or not os.access(path, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return path


def regex(text: str) -> re.Pattern[str]:
    try:
        return re.compile(text)
    except re.error as error:
        raise argparse.ArgumentTypeError(f"invalid regular expression: {error}") from error
