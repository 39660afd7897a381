//! The steps of a run, in their order.

use std::{
    env,
    process::Command,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Result, bail};
use catga_servers::Missing;

use super::{
    build::{Build, Compiler, TestProgram},
    cache::Cache,
    directory, kubernetes, macos,
    report::Report,
    runner::{self, Options},
    tier::{self, Tier, Tiers},
};
use crate::{
    budget, dashboard, docs, package,
    step::{self, Step, cargo_with},
    tidy,
    workspace::Workspace,
};

/// The campaigns of `--long`, as commands of this program.
const CAMPAIGNS: [(&str, &str); 17] = [
    ("simulated node", "sim --nodes 1 --seeds 100"),
    ("simulated clusters", "sim --seeds 200"),
    ("simulated sagas", "sim --sagas --seeds 100"),
    ("simulated workload", "sim --workload --seeds 200"),
    ("simulated applications", "sim --applications --seeds 100"),
    ("simulated shards", "sim --shards --seeds 100"),
    ("chaos", "chaos --minutes 5"),
    ("chaos over NATS", "chaos --over nats --minutes 3"),
    ("workload over Raft", "chaos --workload --over raft --minutes 3"),
    ("workload over NATS", "chaos --workload --over nats --minutes 3"),
    ("workload over PostgreSQL", "chaos --workload --over postgres --minutes 3"),
    ("workload over Redis", "chaos --workload --over redis --minutes 3"),
    ("workload over MongoDB", "chaos --workload --over mongodb --minutes 3"),
    ("soak of orders", "chaos --soak orders"),
    ("soak of sagas", "chaos --soak sagas"),
    ("drills", "chaos --drill"),
    ("fuzzing", "fuzz --minutes 0.2"),
];

/// What the steps of a run share.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) tiers: Tiers,
    pub(super) build: Build,
    pub(super) report: Report,
}

impl Plan {
    pub(super) fn has(&self, tier: Tier) -> bool {
        self.tiers.contains(&tier)
    }

    pub(super) fn options(&self) -> Options {
        if self.has(Tier::Long) {
            // Some of its tests compile a whole program.
            Options { is_long: true, timeout: Duration::from_mins(30), ..Options::default() }
        } else {
            Options::default()
        }
    }

    /// Returns a step that is left out, outside CI, if `work` misses a program.
    pub(super) fn step(
        self: &Arc<Self>,
        name: &'static str,
        work: impl FnOnce(&Self) -> Result<()> + Send + 'static,
    ) -> Step {
        let plan = Arc::clone(self);
        Step::check(name, move || {
            plan.report.unless_missing(&format!("the step `{name}`"), work(&plan)).map(drop)
        })
    }

    /// As [`step`](Self::step), for work that another process does.
    fn program(self: &Arc<Self>, name: &'static str, command: Command) -> Step {
        self.step(name, move |plan| {
            plan.report.unless_noted(&format!("the step `{name}`"), command)
        })
    }
}

/// Steps that run in order.
#[derive(Debug, Default)]
pub(super) struct Stage {
    pub(super) steps: Vec<Step>,
    /// They run meanwhile, in order, on the cores that `steps` leave idle.
    pub(super) beside: Vec<Step>,
}

pub(super) fn of(plan: &Arc<Plan>) -> Result<[Stage; 5]> {
    let mut texts = Stage::default();
    let mut building = Stage::default();
    let mut testing = Stage::default();
    // Not beside the tests: those of chaos add network interfaces, and Chromium then aborts its open requests.
    let mut browsing = Stage::default();
    let mut nightly = Stage::default();
    if plan.has(Tier::Quick) {
        texts.steps.push(Step::program("format", cargo_with("fmt --all --check")));
        texts.steps.push(Step::check("tidy", tidy::run));
    }
    building.steps.push(plan.step("build", |plan| build(plan).map(drop)));
    testing.steps.push(plan.step("tests", run_tests));
    let is_quick = *plan.tiers.end() == Tier::Quick;
    if !is_quick {
        building.beside.push(plan.step("servers", install_servers));
    }
    if plan.has(Tier::Merge) {
        building.beside.push(plan.step("browser", |_| dashboard::install_tools()));
        building.beside.push(plan.step("page", |_| dashboard::check_sources()));
        browsing.steps.push(plan.step("dashboard", test_dashboard));
        let doctests = plan.build.cargo("test --doc --no-fail-fast");
        browsing.beside.push(Step::program("doctests", yielding(doctests)));
        browsing.steps.push(plan.step("budget", |plan| budget::check_debug_build(&plan.build)));
    }
    if (is_quick || plan.has(Tier::Merge)) && plan.build.compiler != Compiler::Clippy {
        testing.beside.push(plan.step("clippy", lint));
    }
    if plan.has(Tier::Long) {
        nightly.steps = nightly_steps(plan)?;
    }
    Ok([texts, building, testing, browsing, nightly])
}

fn nightly_steps(plan: &Arc<Plan>) -> Result<Vec<Step>> {
    // Features that no crate of the workspace switches on.
    let srv = "check --locked --package catga --features mongodb-srv";
    let demo = "test --features distributed-cluster/mongodb --test distributed_demo mongodb";
    let mut steps = vec![
        plan.step("instructions", |_| budget::check_optimized_build()),
        docs::step(),
        docs::step_of_docs_rs(),
        package::step(package::Depth::Check),
        plan.step("deny", |plan| deny(&plan.build.workspace)),
        plan.step("kubernetes", |_| kubernetes::check()),
        plan.step("macos", |_| macos::check()),
        plan.program("mongodb+srv", cargo_with(srv)),
        plan.program("demo over MongoDB", plan.build.cargo(demo)),
    ];
    // Each night tries other seeds.
    let seed = UNIX_EPOCH.elapsed()?.as_secs().to_string();
    for (name, line) in CAMPAIGNS {
        let mut campaign = Command::new(env::current_exe()?);
        campaign.args(line.split(' '));
        if line.starts_with("sim") {
            campaign.args(["--from", &seed]);
        }
        steps.push(plan.program(name, campaign));
    }
    Ok(steps)
}

/// Keeps the steps with these `names`.
pub(super) fn chosen(stages: [Stage; 5], names: &[String]) -> Result<Vec<Step>> {
    let sides = stages.into_iter().flat_map(|stage| [stage.steps, stage.beside]);
    let mut steps: Vec<_> = sides.flatten().collect();
    let known: Vec<_> = steps.iter().map(Step::name).collect();
    if let Some(unknown) = names.iter().find(|name| !known.contains(&name.as_str())) {
        bail!("there is no step `{unknown}`; the steps are {}", known.join(", "));
    }
    steps.retain(|step| names.iter().any(|name| name == step.name()));
    Ok(steps)
}

/// Builds the test programs of the run. The step `tests` calls it again, which takes a second if nothing has changed.
fn build(plan: &Plan) -> Result<Vec<TestProgram>> {
    let built = if plan.has(Tier::Merge) {
        plan.build.everything()?
    } else {
        let mut names = plan.build.program_names();
        names.retain(|name| plan.has(tier::of_program(name)));
        plan.build.programs(&names)?
    };
    Cache::of_user().save(&directory::of(&plan.build.workspace), &built.dependencies);
    Ok(built.programs)
}

fn run_tests(plan: &Plan) -> Result<()> {
    let programs = build(plan)?;
    let mut tests = runner::list(&programs)?;
    tests.retain(|test| plan.has(test.tier()));
    if plan.has(Tier::Merge) && catga_servers::require_root().is_err() {
        // These tests pass all the same.
        let faults = "chaos: the faults that need network namespaces or loop devices";
        plan.report.leave_out(faults, Missing::ROOT);
    }
    runner::run(tests, &plan.options(), &plan.report)
}

fn test_dashboard(plan: &Plan) -> Result<()> {
    dashboard::test(&plan.build.binary("order-saga")?)
}

/// `--all-targets` leaves out the programs with `test = false`, and cannot be combined with their names.
fn lint(plan: &Plan) -> Result<()> {
    for targets in ["--all-targets", "--test *"] {
        let clippy = plan.build.cargo(&format!("clippy {targets} -- -D warnings"));
        step::run_in_order(&mut yielding(clippy))?;
    }
    Ok(())
}

pub(super) fn install_servers(plan: &Plan) -> Result<()> {
    let mut errors = catga_servers::install_missing();
    for error in &errors {
        println!("{error:#}");
    }
    errors.retain(|error| !plan.report.excuses(error));
    errors.into_iter().next().map_or(Ok(()), Err)
}

/// The advisories are left to the workflow, since they change without a commit.
fn deny(workspace: &Workspace) -> Result<()> {
    let mut deny = Command::new(catga_servers::CARGO_DENY.install_if_missing()?.join("cargo-deny"));
    deny.args("--locked check --allow duplicate bans licenses sources".split(' '));
    step::run_in_order(deny.current_dir(&workspace.root))
}

/// Gives `command` a smaller share of the cores, so that it delays no test with a timeout.
fn yielding(command: Command) -> Command {
    if !cfg!(unix) {
        return command;
    }
    let mut nice = Command::new("nice");
    nice.args(["-n", "5"]).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    if let Some(directory) = command.get_current_dir() {
        nice.current_dir(directory);
    }
    nice
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::{Args, build::Scope};

    fn stages(args: &Args) -> Result<[Stage; 5]> {
        let workspace = Workspace::load()?;
        let build = Build { scope: Scope::Workspace, compiler: args.compiler(), workspace };
        of(&Arc::new(Plan { tiers: args.tiers(), build, report: Report::new(true) }))
    }

    fn names(args: &Args) -> Result<Vec<&'static str>> {
        let sides = stages(args)?.into_iter().flat_map(|stage| [stage.steps, stage.beside]);
        Ok(sides.flatten().map(|step| step.name()).collect())
    }

    #[test]
    fn the_long_run_has_the_steps_of_all_others() -> Result<()> {
        let quick = names(&Args { quick: true, ..Args::default() })?;
        let plain = names(&Args::default())?;
        let rest = names(&Args { rest: true, ..Args::default() })?;
        let long = names(&Args { long: true, ..Args::default() })?;
        assert_eq!(quick, ["format", "tidy", "build", "tests", "clippy"]);
        assert_eq!(plain, ["format", "tidy", "build", "servers", "tests"]);
        assert!(rest.contains(&"clippy") && !rest.contains(&"instructions"), "{rest:?}");
        assert!([quick, plain, rest].concat().iter().all(|step| long.contains(step)));
        Ok(())
    }

    #[test]
    fn the_browser_never_runs_beside_the_tests() -> Result<()> {
        for stage in stages(&Args { rest: true, ..Args::default() })? {
            let names: Vec<_> = stage.steps.iter().chain(&stage.beside).map(Step::name).collect();
            assert!(!(names.contains(&"tests") && names.contains(&"dashboard")), "{names:?}");
        }
        Ok(())
    }

    #[test]
    fn steps_are_chosen_by_their_names() -> Result<()> {
        let choose = |quick: bool, only: &str| {
            let only: Vec<_> = only.split(',').map(str::to_owned).collect();
            let args = Args { quick, only, ..Args::default() };
            let steps = chosen(stages(&args)?, &args.only)?;
            anyhow::Ok(steps.iter().map(Step::name).collect::<Vec<_>>())
        };
        assert_eq!(choose(false, "tests,tidy")?, ["tidy", "tests"]);
        assert_eq!(choose(false, "budget")?, ["budget"]);
        assert!(choose(true, "budget").is_err());
        Ok(())
    }
}
