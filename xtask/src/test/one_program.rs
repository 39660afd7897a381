//! `cargo xtask test PROGRAM [FILTER]…`: the loop of editing and testing.

use std::{path::Path, sync::Arc, time::Duration};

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
    UnitTests(&'a Member),
}

pub(super) fn steps(plan: &Arc<Plan>, name: &str, args: &Args) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    if matches!(choose(&plan.build, name)?, Choice::Program(target) if !target.is_tested) {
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

/// A program comes first, so `http` is the program, and `catga-http` or `crates/http` its crate.
fn choose<'a>(build: &'a Build, name: &str) -> Result<Choice<'a>> {
    let mut targets = build.members().flat_map(|member| &member.targets);
    if let Some(target) = targets.find(|target| target.kind == Kind::Test && target.name == name) {
        return Ok(Choice::Program(target));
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
    let mut crate_names: Vec<_> = crates().map(|member| &*member.name).collect();
    program_names.sort_unstable();
    crate_names.sort_unstable();
    bail!(
        "`{name}` is neither a test program nor a crate with unit tests\nprograms: {}\ncrates: {}",
        program_names.join(", "),
        crate_names.join(", ")
    )
}

/// It saves nothing in the cache, since one program has only a part of the dependencies.
fn build(build: &Build, name: &str) -> Result<Vec<TestProgram>> {
    let built = match choose(build, name)? {
        Choice::Program(target) => build.programs(&[&target.name])?,
        Choice::UnitTests(member) => build.unit_tests(member)?,
    };
    Ok(built.programs)
}

fn test(plan: &Plan, name: &str, filters: &[String], shows_output: bool) -> Result<()> {
    let programs = build(&plan.build, name)?;
    let mut tests = runner::list(&programs)?;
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
    fn a_name_is_a_program_or_a_crate_by_its_package_or_directory() -> Result<()> {
        let build = Build::with_clippy()?;
        let meaning = |name| match choose(&build, name) {
            Ok(Choice::Program(target)) => format!("program {}", target.name),
            Ok(Choice::UnitTests(member)) => format!("crate {}", member.name),
            Err(error) => error.to_string(),
        };
        assert_eq!(meaning("http"), "program http");
        for name in ["catga-http", "crates/http", "crates/http/"] {
            assert_eq!(meaning(name), "crate catga-http");
        }
        assert_eq!(meaning("core"), "crate catga-vocabulary");
        let refusal = meaning("nodes");
        assert!(refusal.contains(" node, ") && refusal.contains("catga-runtime"), "{refusal}");
        Ok(())
    }
}
