// SPDX-License-Identifier: LGPL-2.1-or-later
// What the user may do. This only selects the buttons: the bus service checks each request itself.

/** The polkit actions of org.synod1(5), without their common prefix. "root" stands for the journals. */
const SCRIPT = `
if [ "$(id -u)" = 0 ]; then
    echo root units nodes cluster
else
    for action in units nodes cluster; do
        if pkcheck --action-id "org.synod1.manage-$action" --process $$ >&2; then echo "$action"; fi
    done
fi`;

/** Call `onChange` with the set of those words, now and whenever the administrative access changes. */
export function followPermissions(onChange) {
    let latest;
    const read = async () => {
        const own = latest = cockpit.script(SCRIPT, [], { superuser: "try", err: "ignore" });
        const text = await own.catch(() => "");
        if (own === latest)
            onChange(new Set(text.split(/\s+/)));
    };
    const access = cockpit.dbus(null, { bus: "internal" }).proxy("cockpit.Superuser", "/superuser");
    access.addEventListener("changed", read);
    read();
}
