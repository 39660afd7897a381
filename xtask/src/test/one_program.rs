//! `cargo xtask test PROGRAM [FILTER]…`: the loop of editing and testing.

use std::{fs, path::Path, sync::Arc, time::Duration};

use anyhow::{Result, bail, ensure};

use super::{
    Args,
    build::{Build, TestProgram},
    report::{EndedTest, Verdict},
    runner,
    stages::{Plan, install_servers},
};
use crate::{
    step::Step,
    workspace::{Kind, Member, Target},
};

/// What a name on the command line means.
#[derive(Debug)]
enum Choice<'a> {
    Program(&'a Target),
    /// A folder of tests that is no program, such as `jobs`, with the program that includes it as a module.
    FolderIn(&'a Target),
    UnitTests(&'a Member),
}

pub(super) fn steps(plan: &Arc<Plan>, name: &str, args: &Args) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    if let Choice::Program(target) | Choice::FolderIn(target) = choose(&plan.build, name)?
        && !target.is_tested
    {
        steps.push(plan.step("servers", install_servers));
    }
    let built_name = name.to_owned();
    steps.push(plan.step("build", move |plan| build(&plan.build, &built_name).map(drop)));
    let tested_name = name.to_owned();
    let filters = args.filters.clone();
    let shows_output = args.show_output;
    steps.push(plan.step("tests", move |plan| test(plan, &tested_name, &filters, shows_output)));
    Ok(steps)
}

/// Programs and their folders come first, so `http` is the program, and `catga-http` or `crates/http` its crate.
fn choose<'a>(build: &'a Build, name: &str) -> Result<Choice<'a>> {
    let mut targets = build.members().flat_map(|member| &member.targets);
    if let Some(target) = targets.find(|target| target.kind == Kind::Test && target.name == name) {
        return Ok(Choice::Program(target));
    }
    let folders = folders(build);
    if let Some((_, program)) = folders.iter().find(|(folder, _)| folder == name) {
        return Ok(Choice::FolderIn(program));
    }
    let crates = || build.members().filter(|member| member.unit_tests().next().is_some());
    let is_named = |member: &&Member| {
        let directory = Path::new(&member.path).parent();
        member.name == name || directory.is_some_and(|directory| directory.ends_with(name))
    };
    if let Some(member) = crates().find(is_named) {
        return Ok(Choice::UnitTests(member));
    }
    let mut program_names = build.program_names();
    let mut folder_names: Vec<_> = folders.iter().map(|(folder, _)| &**folder).collect();
    let mut crate_names: Vec<_> = crates().map(|member| &*member.name).collect();
    program_names.sort_unstable();
    folder_names.sort_unstable();
    crate_names.sort_unstable();
    bail!(
        "`{name}` is no test program, folder of tests or crate with unit tests\nprograms: {}\nfolders: {}\ncrates: {}",
        program_names.join(", "),
        folder_names.join(", "),
        crate_names.join(", ")
    )
}

/// Returns each folder that the `main.rs` of a program includes with `#[path = "../NAME/mod.rs"]`, and that program.
fn folders(build: &Build) -> Vec<(String, &Target)> {
    let mut folders = Vec::new();
    for member in build.members() {
        let tests = build.workspace.root.join(&member.path).with_file_name("tests");
        for program in member.targets.iter().filter(|target| target.kind == Kind::Test) {
            // A program in a single file has no `main.rs`.
            let main = fs::read_to_string(tests.join(&program.name).join("main.rs"));
            let main = main.unwrap_or_default();
            let names = main.lines().filter_map(included_folder);
            folders.extend(names.map(|name| (name.to_owned(), program)));
        }
    }
    folders
}

fn included_folder(line: &str) -> Option<&str> {
    line.strip_prefix("#[path = \"../")?.strip_suffix("/mod.rs\"]")
}

/// Returns true for `jobs::keys::a_test` and the folder `jobs`, but not for `calls::jobs::a_test`.
fn is_in_folder(test: &str, folder: &str) -> bool {
    test.split_once("::").is_some_and(|(module, _)| module == folder)
}

/// It saves nothing in the cache, since one program has only a part of the dependencies.
fn build(build: &Build, name: &str) -> Result<Vec<TestProgram>> {
    let built = match choose(build, name)? {
        Choice::Program(target) | Choice::FolderIn(target) => build.programs(&[&target.name])?,
        Choice::UnitTests(member) => build.unit_tests(member)?,
    };
    Ok(built.programs)
}

fn test(plan: &Plan, name: &str, filters: &[String], shows_output: bool) -> Result<()> {
    let programs = build(&plan.build, name)?;
    let mut tests = runner::list(&programs)?;
    if matches!(choose(&plan.build, name)?, Choice::FolderIn(_)) {
        tests.retain(|test| is_in_folder(&test.name, name));
    }
    for filter in filters {
        let matches = tests.iter().any(|test| test.name.contains(filter));
        ensure!(matches, "no test of `{name}` has `{filter}` in its name");
    }
    if !filters.is_empty() {
        tests.retain(|test| filters.iter().any(|filter| test.name.contains(filter)));
    }
    for test in tests.extract_if(.., |test| !plan.has(test.tier())) {
        let verdict = Verdict::LeftOut { why: "it runs only with --long".to_owned() };
        let took = Duration::ZERO;
        plan.report.add_test(EndedTest { title: test.title(), is_long: false, took, verdict });
    }
    let options = runner::Options { shows_output, allows_backtraces: true, ..plan.options() };
    runner::run(tests, &options, &plan.report)?;
    ensure!(plan.report.counts().passed > 0, "all tests were left out");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_program_a_folder_or_a_crate_by_its_package_or_directory() -> Result<()> {
        let build = Build::with_clippy()?;
        let meaning = |name| match choose(&build, name) {
            Ok(Choice::Program(target)) => format!("program {}", target.name),
            Ok(Choice::FolderIn(target)) => format!("folder in {}", target.name),
            Ok(Choice::UnitTests(member)) => format!("crate {}", member.name),
            Err(error) => error.to_string(),
        };
        assert_eq!(meaning("http"), "program http");
        for name in ["catga-http", "crates/http", "crates/http/"] {
            assert_eq!(meaning(name), "crate catga-http");
        }
        assert_eq!(meaning("vocabulary"), "crate catga-vocabulary");
        assert_eq!(meaning("jobs"), "folder in sagas");
        assert_eq!(meaning("calls"), "folder in applications");
        let refusal = meaning("nodes");
        assert!(refusal.contains(" jobs, "), "{refusal}");
        assert!(refusal.contains(" node, ") && refusal.contains("catga-runtime"), "{refusal}");
        Ok(())
    }

    #[test]
    fn a_folder_has_only_the_tests_of_its_own_module() {
        assert!(is_in_folder("jobs::keys::a_test", "jobs"));
        for test in ["calls::jobs::a_test", "sends_and_steps::a_test", "jobs"] {
            assert!(!is_in_folder(test, "jobs"), "{test}");
        }
    }

    /// Cargo ignores a folder without a `main.rs`, so its tests would be lost unnoticed.
    #[test]
    fn each_folder_of_node_tests_is_in_exactly_one_program() -> Result<()> {
        let build = Build::with_clippy()?;
        let folders = folders(&build);
        for entry in fs::read_dir(build.workspace.root.join("tests/nodes/tests"))? {
            let path = entry?.path();
            if path.is_dir() && !path.join("main.rs").exists() {
                let programs = folders.iter().filter(|(folder, _)| path.ends_with(folder));
                assert_eq!(programs.count(), 1, "{}", path.display());
            }
        }
        Ok(())
    }
}
