//! Checks dependencies between crates against the table in [`rules`](super::rules).

use super::{
    finding::Finding,
    rules::{Patterns, Rule},
};
use crate::workspace::Member;

/// Returns a finding for each forbidden dependency.
pub(super) fn check(members: &[Member], rules: &[Rule]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for member in members {
        for rule in rules.iter().filter(|rule| is_about(rule, member)) {
            let forbidden = member
                .imports
                .iter()
                .filter(|import| rule.never.iter().any(|patterns| matches(patterns, import)));
            findings.extend(forbidden.map(|import| {
                Finding::error(
                    &member.path,
                    line_of(import, &member.manifest),
                    format!("{} imports {import} ({})", member.name, rule.why),
                    "remove the dependency, or move the code to a crate that may have it",
                )
            }));
        }
    }
    findings
}

fn is_about(rule: &Rule, member: &Member) -> bool {
    matches(rule.of, &member.name)
        || rule.of.iter().any(|it| it.contains('/') && fits(it, &member.path))
}

/// Returns true if the patterns include `name` and none excludes it.
fn matches(patterns: Patterns, name: &str) -> bool {
    let excluded = patterns.iter().filter_map(|pattern| pattern.strip_prefix('!'));
    patterns.iter().any(|pattern| fits(pattern, name))
        && !excluded.into_iter().any(|it| fits(it, name))
}

fn fits(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => name.starts_with(start),
        None => name == pattern,
    }
}

/// Returns the line of a dependency in a manifest, or the first line if it is not found.
fn line_of(dependency: &str, manifest: &str) -> usize {
    let is_here = |line: &str| {
        let line = line.trim_start();
        let key = line.split(['.', '=', ' ']).next();
        key == Some(dependency)
            || line.starts_with('[')
                && line.trim_end_matches(']').ends_with(&format!(".{dependency}"))
    };
    manifest.lines().position(is_here).map_or(1, |index| index + 1)
}

#[cfg(test)]
mod tests {
    use super::{super::rules::RULES, *};

    fn member(name: &str, path: &str, import: &str) -> Member {
        Member {
            targets: Vec::new(),
            name: name.to_owned(),
            is_published: true,
            path: path.to_owned(),
            manifest: format!("[package]\n\n[dependencies]\n{import}.workspace = true\n"),
            imports: vec![import.to_owned()],
        }
    }

    fn findings(name: &str, import: &str) -> usize {
        check(&[member(name, "crates/x/Cargo.toml", import)], RULES).len()
    }

    #[test]
    fn every_pattern_of_a_rule_matches() {
        for rule in RULES {
            for of in rule.of.iter().filter(|of| !of.starts_with('!')) {
                let (name, path) = match of.strip_suffix("/*") {
                    Some(folder) => ("a-program", format!("{folder}/a/Cargo.toml")),
                    None => (of.trim_end_matches('*'), "crates/x/Cargo.toml".to_owned()),
                };
                let never = rule.never.iter().copied().flatten();
                for import in never.filter(|import| !import.starts_with('!')) {
                    let member = member(name, &path, &import.replace('*', "-any"));
                    let found = check(&[member], std::slice::from_ref(rule));
                    assert_eq!(found.len(), 1, "{name} imports {import}");
                }
            }
        }
    }

    #[test]
    fn forbidden_dependencies_are_reported() {
        for (name, import) in [
            ("catga-vocabulary", "tokio"),
            ("catga-vocabulary", "rmp-serde"),
            ("catga-vocabulary", "catga-host"),
            ("catga-engine", "rand"),
            ("catga-engine", "catga-host"),
            ("catga-journal", "catga-runtime"),
            ("catga-broker", "async-nats"),
            ("catga-runtime", "catga-http"),
            ("catga-raft", "catga-redis-adapter"),
            ("catga-http", "catga-raft"),
            ("catga-nats-adapter", "catga-redis-adapter"),
            ("catga-dashboard", "catga-raft"),
            ("catga-tests", "openraft"),
        ] {
            assert_eq!(findings(name, import), 1, "{name} imports {import}");
        }
    }

    #[test]
    fn other_dependencies_are_allowed() {
        for (name, import) in [
            ("catga-engine", "catga-vocabulary"),
            ("catga-engine", "prost"),
            ("catga-host", "tokio"),
            ("catga-raft", "openraft-rt-tokio"),
            ("catga-nats-adapter", "async-nats"),
            ("catga", "catga-raft"),
        ] {
            assert_eq!(findings(name, import), 0, "{name} imports {import}");
        }
    }

    #[test]
    fn examples_may_only_depend_on_the_facade() {
        let example = |import| member("shop", "examples/shop/Cargo.toml", import);
        assert_eq!(check(&[example("catga-vocabulary")], RULES).len(), 1);
        assert_eq!(check(&[example("catga"), example("tokio")], RULES), []);
    }

    #[test]
    fn finding_has_the_line_of_the_dependency() {
        let found =
            check(&[member("catga-vocabulary", "crates/vocabulary/Cargo.toml", "tokio")], RULES);
        assert_eq!(found[0].place(), "crates/vocabulary/Cargo.toml:4");
        assert_eq!(line_of("a", "[dependencies.b]\n[dependencies.a]"), 2);
    }
}
