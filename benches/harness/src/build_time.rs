//! Times a build. Cargo reports no processor times, so it runs each compiler through this program.

use std::env;
use std::fs::{self, File};
use std::io::Write;
use std::num::ParseIntError;
use std::process::{self, Command};
use std::time::Instant;

use anyhow::{Context, Result};

use crate::Figures;
use crate::build::run;

/// The variable with the file that gets a line of ticks for each of our own crates.
const OWN_TICKS: &str = "CATGA_BENCH_OWN_TICKS";

/// `USER_HZ` of Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// Runs `cargo`. No other child of this process may end meanwhile.
pub fn measure(cargo: &mut Command) -> Result<Figures> {
    let file = tempfile::NamedTempFile::new()?;
    cargo.env("RUSTC_WRAPPER", env::current_exe()?).env(OWN_TICKS, file.path());
    let (start, before) = (Instant::now(), ticks_of_children()?);
    run(cargo)?;
    let (took, all) = (start.elapsed(), ticks_of_children()? - before);
    let own = sum(fs::read_to_string(&file)?.lines())?;
    Ok(Figures {
        seconds: Some(took.as_secs_f64()),
        cpu_seconds: Some(all as f64 / TICKS_PER_SECOND),
        own_cpu_seconds: Some(own as f64 / TICKS_PER_SECOND),
        ..Figures::default()
    })
}

/// If a measured build has started this process, runs the compiler in its arguments and exits.
pub fn wrap_compiler() -> Result<()> {
    let Some(file) = env::var_os(OWN_TICKS) else { return Ok(()) };
    let mut arguments = env::args_os().skip(1);
    let compiler = arguments.next().context("cargo has named no compiler")?;
    let status = Command::new(compiler).args(arguments).status()?;
    let is_catga = env::var("CARGO_PKG_NAME").is_ok_and(|name| name.starts_with("catga"));
    if is_catga || env::var_os("CARGO_PRIMARY_PACKAGE").is_some() {
        // One write, so that the lines of several processes do not mix.
        let line = format!("{}\n", ticks_of_children()?);
        File::options().append(true).open(file)?.write_all(line.as_bytes())?;
    }
    process::exit(status.code().unwrap_or(1))
}

/// The processor time of all descendants that have ended: the fields 16 and 17 of proc_pid_stat(5).
fn ticks_of_children() -> Result<u64> {
    let stat = fs::read_to_string("/proc/self/stat").context("processor times need Linux")?;
    // The second field is a name, which may have blanks.
    let (_, from_third) = stat.rsplit_once(')').context("/proc/self/stat has no name")?;
    Ok(sum(from_third.split_whitespace().skip(13).take(2))?)
}

fn sum<'a>(numbers: impl Iterator<Item = &'a str>) -> Result<u64, ParseIntError> {
    numbers.map(str::parse::<u64>).sum()
}
