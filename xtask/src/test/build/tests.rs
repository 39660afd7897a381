use std::collections::BTreeSet;

use super::*;
use crate::{step::read, test::sample::Sample};

/// Lists each crate that the selected `packages` and their tests need, with its features.
fn crates(packages: &[&str]) -> Result<BTreeSet<String>> {
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--prefix", "none", "--format", "{p} with {f}"]).args(packages);
    let tree = read(&mut tree)?;
    Ok(tree.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}

/// A further package only adds features. So if the packages without a library give each crate that they reach all its
/// features, the same holds beside any other package.
#[test]
fn the_unit_tests_of_each_crate_use_the_build_of_the_workspace() -> Result<()> {
    for scope in [Scope::Workspace, Scope::WithoutKafka] {
        let build = Build { scope, compiler: Compiler::Plain, workspace: Workspace::load()? };
        let member = build.members().find(|member| !member.has_library()).expect("xtask has none");
        let selected = crates(&build.with_all_features(member))?;
        let of_workspace = crates(&scope.options())?;
        let deviations: Vec<_> = selected.difference(&of_workspace).collect();
        assert!(
            deviations.is_empty(),
            "in the scope {scope:?}, these crates lack features that the workspace gives them: {deviations:#?}\n\
             `cargo tree --workspace -e features -i NAME` shows them; add them to tests/features/Cargo.toml"
        );
    }
    Ok(())
}

#[test]
fn no_other_package_needs_the_build_tools_of_kafka() -> Result<()> {
    for line in crates(&Scope::WithoutKafka.options())? {
        assert!(!line.starts_with("rdkafka") && !line.starts_with("openssl-sys"), "{line}");
    }
    Ok(())
}

#[test]
fn a_name_means_one_test_program() -> Result<()> {
    let build = Build::with_clippy()?;
    let mut seen = BTreeSet::new();
    for name in build.program_names() {
        assert!(seen.insert(name), "two packages have a test program `{name}`");
    }
    Ok(())
}

#[test]
fn everything_has_each_test_program_once() -> Result<()> {
    let root = tempfile::tempdir()?;
    let built = Sample::write(&root.path().join("clone"), "")?.build.everything()?;
    let mut names: Vec<_> = built.programs.iter().map(|program| &*program.name).collect();
    names.sort_unstable();
    assert_eq!(names, ["plain", "sample", "with_server"]);
    Ok(())
}

#[test]
fn a_lint_fails_the_build_with_clippy() -> Result<()> {
    let root = tempfile::tempdir()?;
    let source = "pub fn one() -> u8 { return 1; }";
    let plain = Sample::write(&root.path().join("clone"), source)?.build;
    assert!(plain.cargo("build").output()?.status.success());
    let linted = Build { compiler: Compiler::Clippy, ..plain }.cargo("build").output()?;
    assert!(!linted.status.success());
    assert!(String::from_utf8(linted.stderr)?.contains("needless_return"));
    Ok(())
}
