//! Checks that every crate uses the workspace's lints.

use super::finding::Finding;
use crate::workspace::Member;

/// Users copy the first out of the workspace, so it can inherit nothing. The second has no code, and a lint of its own.
const STANDALONE: [&str; 2] = ["conduit", "catga-features"];

pub(super) fn check(members: &[Member]) -> Vec<Finding> {
    let inheriting = members.iter().filter(|member| !STANDALONE.contains(&&*member.name));
    let without_lints = inheriting.filter(|member| !takes_lints(&member.manifest));
    without_lints
        .map(|member| {
            Finding::error(
                &member.path,
                1,
                format!("{} does not use the workspace's lints", member.name),
                "add `[lints]` with `workspace = true`",
            )
        })
        .collect()
}

fn takes_lints(manifest: &str) -> bool {
    let mut section = String::new();
    manifest.lines().any(|line| {
        let line: String = line.split('#').next().unwrap_or_default().split_whitespace().collect();
        if line.starts_with('[') {
            section = line;
            return false;
        }
        section == "[lints]" && line == "workspace=true"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(manifest: &str) -> Member {
        Member {
            targets: Vec::new(),
            name: "a".to_owned(),
            is_published: true,
            path: "crates/a/Cargo.toml".to_owned(),
            manifest: manifest.to_owned(),
            imports: Vec::new(),
        }
    }

    #[test]
    fn crate_without_workspace_lints_is_reported() {
        for manifest in
            ["", "[lints]\n", "[package]\nworkspace = true\n", "[lints]\n# workspace = true"]
        {
            assert_eq!(check(&[member(manifest)]).len(), 1, "{manifest}");
        }
    }

    #[test]
    fn crate_with_workspace_lints_passes() {
        let lints = "[package]\nname = \"a\"\n\n[lints]\nworkspace = true # all of them\n";
        assert_eq!(check(&[member(lints)]), []);
    }
}
