# SPDX-License-Identifier: LGPL-2.1-or-later
"""Coverage-guided fuzzing of the decoders and of apply(), with atheris: ``make fuzz``."""
