# SPDX-License-Identifier: LGPL-2.1-or-later
"""Predicts the effect of a failure on a given cluster, for ``synodctl simulate`` (synod-simulate(7)).

``model`` describes the cluster, ``simulation`` runs it, and ``outcome`` compares it before and after.
``series`` runs the failures with which an import checks itself.
"""
