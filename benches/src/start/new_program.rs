//! The builds of the program that `catga new` writes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Figures, Options, Row, build, build_time, take_turns};

use super::{code_size, measurement, single_round};

const NAME: &str = "shop";

/// The file with the handlers, and an expression in one of them.
const HANDLERS: &str = "src/shop.rs";
const EDITED: &str = "cents: order.cents";

/// Measures the selected cases. Each needs the first build, which takes minutes.
pub(super) fn rows(options: &Options) -> Result<Vec<Row>> {
    let wants = |case| options.wants("catga") && options.wants_case(case, None);
    if options.quick || !["new/build", "new/edit", "new/command"].into_iter().any(wants) {
        return Ok(Vec::new());
    }
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    write(dir)?;
    let handlers = fs::read_to_string(dir.join(HANDLERS))?;
    ensure!(handlers.contains(EDITED), "{HANDLERS} of the template has no `{EDITED}` to edit");

    let crates = Some(build::crates(dir, NAME)?);
    let first = build_time::measure(&mut cargo_build(dir))?;
    let mut rows = vec![single_round("new/build", Figures { crates, ..first })];
    let mut edits = 0;
    let edit = || {
        edits += 1;
        fs::write(dir.join(HANDLERS), handlers.replace(EDITED, &format!("{EDITED} + {edits}")))?;
        build_time::measure(&mut cargo_build(dir))
    };
    rows.extend(take_turns(options, 5, vec![measurement("new/edit", edit)])?);
    if wants("new/command") {
        let code_bytes = Some(code_of_command(dir)?);
        rows.push(single_round("new/command", Figures { code_bytes, ..Figures::default() }));
    }
    Ok(rows)
}

/// Fills in the template as `catga new` does, without a build of the clone's `catga`.
fn write(dir: &Path) -> Result<()> {
    let clone = build::clone()?;
    copy(&clone.join("crates/cli/template/."), dir)?;
    copy(&clone.join("Cargo.lock"), dir)?;
    let manifest = fs::read_to_string(dir.join("Cargo.toml.in"))?.replace("{{name}}", NAME);
    Ok(fs::write(dir.join("Cargo.toml"), manifest.replace("{{catga}}", &clone.to_string_lossy()))?)
}

/// Counts the code of a further command, with the features and the profile of the program.
fn code_of_command(dir: &Path) -> Result<u64> {
    copy(&Path::new(env!("CARGO_MANIFEST_DIR")).join("examples"), dir)?;
    let manifest = fs::read_to_string(dir.join("Cargo.toml"))?;
    // Examples get the features of these dependencies, so cargo would build most crates again.
    let mut manifest = manifest.replace("[dev-dependencies]", "[package.metadata.unused]");
    for name in code_size::LIBRARIES {
        manifest += &format!("\n[[example]]\nname = '{name}'\ncrate-type = ['lib']\n");
    }
    fs::write(dir.join("Cargo.toml"), manifest)?;
    code_size::of_command(cargo_build(dir), NAME)
}

fn cargo_build(dir: &Path) -> Command {
    let mut cargo = build::cargo(dir);
    cargo.args(["build", "--target-dir", "target"]);
    cargo
}

fn copy(from: &Path, into: &Path) -> Result<()> {
    build::run(Command::new("cp").arg("-R").arg(from).arg(into))
}
