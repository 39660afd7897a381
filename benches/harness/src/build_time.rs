//! Times a build. Cargo reports no processor times, so it runs each compiler through this program.

use std::env;
use std::fs::{self, File};
use std::io::Write;
use std::process::{self, Command};
use std::time::Instant;

use anyhow::{Context, Result};

use crate::build::run;
use crate::{Figures, Stat};

/// The variable with the file that gets a line with the processor time for each of our own crates.
const OWN_SECONDS: &str = "CATGA_BENCH_OWN_SECONDS";

/// Runs `cargo`. No other child of this process may end meanwhile.
pub fn measure(cargo: &mut Command) -> Result<Figures> {
    let file = tempfile::NamedTempFile::new()?;
    cargo.env("RUSTC_WRAPPER", env::current_exe()?).env(OWN_SECONDS, file.path());
    let (start, before) = (Instant::now(), seconds_of_children()?);
    run(cargo)?;
    let (took, all) = (start.elapsed(), seconds_of_children()? - before);
    let own = fs::read_to_string(&file)?.lines().map(str::parse::<f64>).sum::<Result<_, _>>()?;
    Ok(Figures {
        seconds: Some(took.as_secs_f64()),
        cpu_seconds: Some(all),
        own_cpu_seconds: Some(own),
        ..Figures::default()
    })
}

/// If a measured build has started this process, runs the compiler in its arguments and exits.
pub fn wrap_compiler() -> Result<()> {
    let Some(file) = env::var_os(OWN_SECONDS) else { return Ok(()) };
    let mut arguments = env::args_os().skip(1);
    let compiler = arguments.next().context("cargo has named no compiler")?;
    let status = Command::new(compiler).args(arguments).status()?;
    let is_catga = env::var("CARGO_PKG_NAME").is_ok_and(|name| name.starts_with("catga"));
    if is_catga || env::var_os("CARGO_PRIMARY_PACKAGE").is_some() {
        // One write, so that the lines of several processes do not mix.
        let line = format!("{}\n", seconds_of_children()?);
        File::options().append(true).open(file)?.write_all(line.as_bytes())?;
    }
    process::exit(status.code().unwrap_or(1))
}

/// The processor time of all descendants that have ended.
fn seconds_of_children() -> Result<f64> {
    Ok(Stat::of(process::id())?.children_seconds)
}
