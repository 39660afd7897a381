//! `cargo xtask tidy`: checks the project's own rules, which `CONTRIBUTING.md` explains.
//!
//! Each kind of rule has a module with a pure function from files to findings; only this module
//! reads and prints.

mod crate_roots;
mod default_build;
mod dependencies;
mod files;
mod finding;
mod items;
mod layers;
mod links;
mod manifests;
mod manual;
mod names;
mod owners;
mod plain;
#[rustfmt::skip]
mod rules;
mod sources;

use anyhow::{Result, bail};

use self::{files::File, finding::Finding};
use crate::{
    dashboard,
    workspace::{Member, Workspace},
};

/// Checks all rules and prints all findings. Warnings do not fail.
pub(crate) fn run() -> Result<()> {
    let workspace = Workspace::load()?;
    let files = files::read(&workspace.root)?;
    let mut report =
        Report::of(&workspace.members, &files, |path| workspace.root.join(path).exists());
    report.findings.extend(default_build::check(&default_build::read()?));
    if !dashboard::is_built(&workspace.root)? {
        let what = "the files of the dashboard were not built from its present sources";
        report.findings.push(Finding::error(
            dashboard::STAMP,
            1,
            what,
            "run `cargo xtask dashboard`",
        ));
    }

    for finding in &report.findings {
        println!("{finding}");
    }
    println!(
        "{} Rust files, {} errors, {} warnings",
        report.rust_files,
        report.errors(),
        report.findings.len() - report.errors()
    );
    match report.errors() {
        0 => Ok(()),
        errors => bail!("tidy found {errors} errors, listed above"),
    }
}

/// The findings of all rules, with statistics.
struct Report {
    findings: Vec<Finding>,
    rust_files: usize,
}

impl Report {
    fn of(members: &[Member], files: &[File], exists: impl Fn(&str) -> bool) -> Self {
        let mut findings = Vec::new();
        findings.extend(dependencies::check(members, rules::RULES));
        findings.extend(manifests::check(members));
        findings.extend(names::check(files));
        findings.extend(links::check(files, exists));
        findings.extend(manual::check(files));

        let (rust, unreadable) = files::rust(files);
        findings.extend(unreadable);
        findings.extend(sources::check(&rust));
        findings.extend(crate_roots::check(&rust));
        findings.extend(layers::check(&rust));
        findings.extend(owners::check(&rust));
        findings.extend(plain::check(&rust));

        findings.sort();
        Self { findings, rust_files: rust.len() }
    }

    fn errors(&self) -> usize {
        self.findings.iter().filter(|finding| finding.is_error()).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_of_all_rules_are_sorted_by_place() {
        let member = Member {
            targets: Vec::new(),
            name: "catga-vocabulary".to_owned(),
            is_published: true,
            path: "crates/c/Cargo.toml".to_owned(),
            manifest: "[dependencies]\ntokio.workspace = true\n".to_owned(),
            imports: vec!["tokio".to_owned()],
        };
        let files = [
            File::new("crates/b/src/lib.rs", "//! B.\nfn f() {}\n"),
            File::new("crates/a/src/utils.rs", "fn f() {\n    todo!()\n}\n"),
            File::new("crates/d/src/a.rs", "fn f() { a.filter(|_| flag) }"),
            File::new("crates/e/src/a.rs", "\n}\n"),
            File::new("README.md", "[a](missing.md)"),
        ];
        let report = Report::of(&[member], &files, |_| false);
        let places: Vec<_> = report.findings.iter().map(Finding::place).collect();
        assert_eq!(
            places,
            [
                "README.md:1",
                "crates/a/src/utils.rs:1",
                "crates/a/src/utils.rs:2",
                "crates/b/src/lib.rs:2",
                "crates/c/Cargo.toml:1",
                "crates/c/Cargo.toml:2",
                "crates/d/src/a.rs:1",
                "crates/e/src/a.rs:2",
            ]
        );
        assert_eq!(report.errors(), 8);
    }
}
