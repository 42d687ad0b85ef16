# SPDX-License-Identifier: LGPL-2.1-or-later
"""``synodctl metrics``, and the metrics that it shares with synod-exporter.service."""
