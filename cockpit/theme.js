// SPDX-License-Identifier: LGPL-2.1-or-later
// Follows the style that the user has chosen in Cockpit's session menu: "light", "dark" or "auto".

const systemIsDark = window.matchMedia("(prefers-color-scheme: dark)");

function apply() {
    const style = window.localStorage.getItem("shell:style") ?? "auto";
    const isDark = style === "auto" ? systemIsDark.matches : style === "dark";
    document.documentElement.classList.toggle("dark", isDark);
}

export function followTheme() {
    window.addEventListener("storage", apply);
    systemIsDark.addEventListener("change", apply);
    apply();
}
