// SPDX-License-Identifier: LGPL-2.1-or-later
// The rules for cockpit/. The Makefile copies this folder to build/eslint, and installs the packages there.
import js from "@eslint/js";
import globals from "globals";

export default [js.configs.recommended, { languageOptions: { globals: { ...globals.browser, cockpit: "readonly" } } }];
