//! `cargo xtask budget`: counts the instructions and allocations of the basic operations, and compares them
//! with `benches/budget/budget.json`.
//!
//! Times on shared machines differ by a third, so they hide a loss of a few percent. Counts do not.
//!
//! Allocations are counted in the build of the tests, before each merge. Instructions need an optimized
//! build, which takes minutes, so `cargo xtask test --long` counts them.

mod operations;

use std::{collections::BTreeMap, env, fs, path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use self::operations::CASES;
use crate::{
    step::{self, cargo},
    test::build::Build,
    workspace::Workspace,
};

const FILE: &str = "benches/budget/budget.json";

const PACKAGE: &str = "catga-budget";

/// The factor by which a count may exceed its budget.
const TOLERANCE: f64 = 1.02;

/// Options of `cargo xtask budget`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Make the counts the new budget. The commit says why they have changed
    #[arg(long)]
    write: bool,
    /// Only the allocations in the build of the tests, without an optimized build
    #[arg(long)]
    quick: bool,
}

#[derive(Debug, Deserialize, Serialize)]
struct Budget {
    /// The compiler and the target. Instructions are compared only if these are the same.
    compiler: String,
    counts: Counts,
}

/// For each unit, the count of each subject, such as `order-on-disk`.
type Counts = BTreeMap<Unit, BTreeMap<String, f64>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Unit {
    Allocations,
    AllocatedBytes,
    Instructions,
}

impl Unit {
    fn name(self) -> &'static str {
        match self {
            Self::Allocations => "allocations",
            Self::AllocatedBytes => "allocated bytes",
            Self::Instructions => "instructions",
        }
    }
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let build = Build::with_clippy()?;
    let _claim = build.claim_directory()?;
    let mut counts = count_debug_build(&build)?;
    if !args.quick {
        counts.extend(count_optimized_build()?);
    }
    if !args.write {
        return check(counts);
    }
    let path = Workspace::load()?.root.join(FILE);
    let mut budget = Budget::read(&path)?;
    let compiler = compiler()?;
    ensure!(
        !args.quick || budget.compiler == compiler,
        "the instructions in {FILE} are those of {}, so count them too, without --quick",
        budget.compiler
    );
    print(&counts);
    budget.compiler = compiler;
    budget.counts.extend(counts);
    Ok(fs::write(path, serde_json::to_string_pretty(&budget)? + "\n")?)
}

pub(crate) fn check_debug_build(build: &Build) -> Result<()> {
    check(count_debug_build(build)?)
}

pub(crate) fn check_optimized_build() -> Result<()> {
    check(count_optimized_build()?)
}

fn count_debug_build(build: &Build) -> Result<Counts> {
    let program = build.binary(PACKAGE)?;
    let mut counts = Counts::new();
    let mut add = |unit, subject: &str, count| {
        counts.entry(unit).or_default().insert(subject.to_owned(), count);
    };
    for case in CASES {
        let [allocations, bytes] = operations::allocations(&program, case)?;
        add(Unit::Allocations, case, allocations);
        add(Unit::AllocatedBytes, case, bytes);
    }
    Ok(counts)
}

fn count_optimized_build() -> Result<Counts> {
    if !cfg!(target_os = "linux") {
        println!("instructions are not counted: that needs Valgrind on Linux");
        return Ok(Counts::new());
    }
    let valgrind = catga_servers::VALGRIND.install_if_missing()?.join("valgrind");
    let mut build = cargo();
    build.args(["build", "--locked", "--profile", "budget", "--package", PACKAGE]);
    // The C code of zstd is counted, so it must be optimized alike everywhere.
    step::run_in_order(build.env_remove("CFLAGS"))?;
    let program = Workspace::load()?.target.join("budget").join(PACKAGE);
    let mut instructions = BTreeMap::new();
    for case in CASES {
        instructions.insert(case.to_owned(), operations::instructions(&valgrind, &program, case)?);
    }
    Ok(Counts::from([(Unit::Instructions, instructions)]))
}

fn check(counts: Counts) -> Result<()> {
    print(&counts);
    let budget = Budget::read(&Workspace::load()?.root.join(FILE))?;
    let counted = Budget { compiler: compiler()?, counts };
    if budget.compiler != counted.compiler {
        println!("instructions are not compared: their budget is for {}", budget.compiler);
    }
    let excess = budget.excess(&counted);
    ensure!(
        excess.is_empty(),
        "over budget: {}. Remove the cost, or run `cargo xtask budget --write` and say why in the commit",
        excess.join("; ")
    );
    Ok(())
}

fn print(counts: &Counts) {
    for (unit, subjects) in counts {
        for (subject, count) in subjects {
            println!("{subject:<20} {count:>12} {}", unit.name());
        }
    }
}

/// Such as `1.100.1 x86_64-unknown-linux-gnu`.
fn compiler() -> Result<String> {
    let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).arg("-vV").output().context("cannot start rustc")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    Ok(format!("{} {}", field("release: "), field("host: ")))
}

impl Budget {
    fn read(path: &Path) -> Result<Self> {
        serde_json::from_str(&fs::read_to_string(path).context(FILE)?).context(FILE)
    }

    /// Describes each count that exceeds this budget. The budget of a new subject is 0.
    fn excess(&self, counted: &Self) -> Vec<String> {
        let mut excess = Vec::new();
        for (unit, subjects) in &counted.counts {
            if *unit == Unit::Instructions && self.compiler != counted.compiler {
                continue;
            }
            for (subject, &count) in subjects {
                let most = self.counts.get(unit).and_then(|subjects| subjects.get(subject));
                let most = most.copied().unwrap_or_default();
                if count > most * TOLERANCE {
                    let unit = unit.name();
                    excess.push(format!("{subject} takes {count} {unit} in place of {most}"));
                }
            }
        }
        excess
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(compiler: &str, unit: Unit, count: f64) -> Budget {
        let counts = [(unit, [("order".to_owned(), count)].into())].into();
        Budget { compiler: compiler.to_owned(), counts }
    }

    #[test]
    fn a_rise_of_more_than_two_percent_is_named() {
        let most = budget("a", Unit::Instructions, 1000.0);
        assert_eq!(most.excess(&budget("a", Unit::Instructions, 1019.0)), [""; 0]);
        let excess = most.excess(&budget("a", Unit::Instructions, 1021.0));
        assert_eq!(excess, ["order takes 1021 instructions in place of 1000"]);
    }

    #[test]
    fn with_another_compiler_only_allocations_are_compared() {
        let excess = |unit| budget("a", unit, 0.0).excess(&budget("b", unit, 1.0));
        assert_eq!(excess(Unit::Allocations), ["order takes 1 allocations in place of 0"]);
        assert_eq!(excess(Unit::Instructions), [""; 0]);
    }
}
