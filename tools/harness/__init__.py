# SPDX-License-Identifier: LGPL-2.1-or-later
"""Shared by benchmarks, fault runs, conformance, the demo and the tests on real nodes."""
