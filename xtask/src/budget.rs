//! `cargo xtask budget`: counts the instructions and allocations of the basic operations and the bytes of code, and
//! compares them with `benches/budget/budget.json`.
//!
//! Times on shared machines differ by a third, so they hide a loss of a few percent. Counts do not.

mod code_size;
mod valgrind;

use std::{collections::BTreeMap, env, fs, path::Path, process::Command, thread};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::{
    step::{self, cargo},
    workspace::Workspace,
};

const FILE: &str = "benches/budget/budget.json";

const PACKAGE: &str = "catga-budget";

/// The cases of its program.
const CASES: [&str; 6] = [
    "local-query",
    "local-command",
    "order-in-memory",
    "order-on-disk",
    "order-on-three-nodes",
    "saga-step",
];

/// A case runs this often, and twice as often. The difference leaves out the start of the node.
const REPETITIONS: u32 = 1000;

/// The factor by which a count may exceed its budget.
const TOLERANCE: f64 = 1.02;

/// Options of `cargo xtask budget`.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Args {
    /// Make the counts the new budget. The commit says why they have changed
    #[arg(long)]
    write: bool,
}

#[derive(Debug, Deserialize, Serialize)]
struct Budget {
    /// The compiler and the target. Instructions and code are compared only if these are the same.
    compiler: String,
    cases: BTreeMap<String, Cost>,
    #[serde(default)]
    code_bytes: BTreeMap<String, u64>,
}

/// The cost of one operation.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
struct Cost {
    instructions: f64,
    allocations: f64,
    bytes: f64,
}

/// Builds the program whose operations are counted.
pub(crate) fn build() -> Command {
    let mut build = cargo();
    build.args(["build", "--quiet", "--locked", "--profile", "budget", "--package", PACKAGE]);
    // The C code of zstd is counted, so it must be optimized alike everywhere.
    build.env_remove("CFLAGS");
    build
}

/// `test_build` is a `cargo build` that uses the libraries of the tests.
pub(crate) fn run(args: &Args, test_build: Command) -> Result<()> {
    if !cfg!(target_os = "linux") {
        println!("the budget is not checked: it needs Valgrind on Linux");
        return Ok(());
    }
    let workspace = Workspace::load()?;
    let valgrind = catga_servers::VALGRIND.install_if_missing()?.join("valgrind");
    step::run(&mut build())?;
    let program = workspace.target.join("budget").join(PACKAGE);
    let counted = Budget {
        compiler: compiler()?,
        cases: count_cases(&valgrind, &program)?,
        code_bytes: count_code(&program, test_build)?,
    };
    let path = workspace.root.join(FILE);
    if args.write {
        return Ok(fs::write(path, serde_json::to_string_pretty(&counted)? + "\n")?);
    }
    let budget: Budget = serde_json::from_str(&fs::read_to_string(path)?).context(FILE)?;
    if budget.compiler != counted.compiler {
        println!("instructions and code are not compared: their budget is for {}", budget.compiler);
    }
    let excess = budget.excess(&counted);
    ensure!(
        excess.is_empty(),
        "over budget: {}. Remove the cost, or run `cargo xtask budget --write` and say why in the commit",
        excess.join("; ")
    );
    Ok(())
}

fn count_cases(valgrind: &Path, program: &Path) -> Result<BTreeMap<String, Cost>> {
    println!("{:<20} {:>12} {:>12} {:>12}", "", "instructions", "allocations", "bytes");
    let mut cases = BTreeMap::new();
    for case in CASES {
        let count = |repetitions| valgrind::count(valgrind, program, case, repetitions);
        let (once, twice) = thread::scope(|scope| {
            let twice = scope.spawn(|| count(2 * REPETITIONS));
            (count(REPETITIONS), twice.join().expect("counting does not panic"))
        });
        let (once, twice) = (once?, twice?);
        let each = |count: fn(&Cost) -> f64| {
            ((count(&twice) - count(&once)).max(0.0) * 10.0 / f64::from(REPETITIONS)).round() / 10.0
        };
        let (instructions, allocations, bytes) =
            (each(|it| it.instructions), each(|it| it.allocations), each(|it| it.bytes));
        println!("{case:<20} {instructions:>12.0} {allocations:>12.1} {bytes:>12.0}");
        cases.insert(case.to_owned(), Cost { instructions, allocations, bytes });
    }
    Ok(cases)
}

fn count_code(program: &Path, test_build: Command) -> Result<BTreeMap<String, u64>> {
    let code = BTreeMap::from([
        ("program".to_owned(), code_size::of_file(program)?),
        ("further-command".to_owned(), code_size::of_command(test_build, PACKAGE)?),
    ]);
    for (what, bytes) in &code {
        println!("{what:<20} {bytes:>12} bytes of code");
    }
    Ok(code)
}

/// Such as `1.95.0 x86_64-unknown-linux-gnu`.
fn compiler() -> Result<String> {
    let rustc = env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).arg("-vV").output().context("cannot start rustc")?;
    let text = String::from_utf8_lossy(&output.stdout);
    let field = |name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
    Ok(format!("{} {}", field("release: "), field("host: ")))
}

impl Budget {
    /// Describes each count that exceeds this budget.
    fn excess(&self, counted: &Self) -> Vec<String> {
        let mut excess = Vec::new();
        for (case, cost) in &counted.cases {
            let most = self.cases.get(case).copied().unwrap_or_default();
            let instructions = ("instructions", cost.instructions, most.instructions);
            let counts = [
                Some(instructions).filter(|_| self.compiler == counted.compiler),
                Some(("allocations", cost.allocations, most.allocations)),
                Some(("bytes", cost.bytes, most.bytes)),
            ];
            for (what, count, most) in counts.into_iter().flatten() {
                if count > most * TOLERANCE {
                    excess.push(format!("{case} takes {count} {what} in place of {most}"));
                }
            }
        }
        for (what, &bytes) in &counted.code_bytes {
            let most = self.code_bytes.get(what).copied().unwrap_or_default();
            if self.compiler == counted.compiler && bytes as f64 > most as f64 * TOLERANCE {
                excess.push(format!("{what} takes {bytes} bytes of code in place of {most}"));
            }
        }
        excess
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(compiler: &str, instructions: f64, allocations: f64) -> Budget {
        let cost = Cost { instructions, allocations, bytes: 0.0 };
        let cases = [("order".to_owned(), cost)].into();
        Budget { compiler: compiler.to_owned(), cases, code_bytes: BTreeMap::new() }
    }

    #[test]
    fn a_rise_of_more_than_two_percent_is_named() {
        let most = budget("a", 1000.0, 0.0);
        assert_eq!(most.excess(&budget("a", 1019.0, 0.0)), [""; 0]);
        let excess = most.excess(&budget("a", 1021.0, 0.0));
        assert_eq!(excess, ["order takes 1021 instructions in place of 1000"]);
    }

    #[test]
    fn more_code_from_the_same_compiler_is_named() {
        let code = |compiler, bytes| Budget {
            code_bytes: [("program".to_owned(), bytes)].into(),
            ..budget(compiler, 0.0, 0.0)
        };
        let most = code("a", 1000);
        assert_eq!(most.excess(&code("a", 1019)), [""; 0]);
        assert_eq!(most.excess(&code("b", 2000)), [""; 0]);
        let excess = most.excess(&code("a", 1021));
        assert_eq!(excess, ["program takes 1021 bytes of code in place of 1000"]);
    }

    #[test]
    fn with_another_compiler_only_allocations_are_compared() {
        let excess = budget("a", 1000.0, 0.0).excess(&budget("b", 2000.0, 1.0));
        assert_eq!(excess, ["order takes 1 allocations in place of 0"]);
    }
}
