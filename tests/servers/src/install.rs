use std::path::Path;
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, bail};

use crate::program::{Program, WITH_FIXED_PATHS};
use crate::{Missing, unpack, user};

/// Installs Debian packages without starting their services.
///
/// # Errors
/// When `apt-get` is missing or fails.
pub fn install_packages(packages: &[&str]) -> Result<()> {
    apt_get(&["update"])?;
    apt_get(&[&["install", "--yes", "--no-install-recommends"], packages].concat())
}

/// Returns what `find` finds, after `install` if it is [`Missing`]. If the installation fails, it stays so.
pub(crate) fn find_or_install<T>(
    find: impl Fn() -> Result<T>,
    install: impl FnOnce() -> Result<()>,
) -> Result<T> {
    match find() {
        Err(error) if error.is::<Missing>() => {
            if let Err(error) = install() {
                say(&format!("warning: {error:#}"));
            }
            find()
        }
        found => found,
    }
}

/// Installs `program` in the first way that this machine and this user allow, if there is one.
pub(crate) fn install(program: &Program) -> Result<()> {
    let Program { name, debian, conda, .. } = *program;
    let has_debian = !debian.is_empty() && has("apt-get");
    if has_debian && user::is_root() {
        say(&format!("installing {name} for the tests: apt-get install {debian}"));
        install_packages(&[debian])
    } else if !conda.is_empty() && has("micromamba") {
        install_from_conda(conda, &program.prefix())
    } else if has_debian && !WITH_FIXED_PATHS.contains(program) {
        unpack::program(program)
    } else {
        Ok(())
    }
}

/// `packages` are separated by blanks.
pub(crate) fn install_from_conda(packages: &str, prefix: &Path) -> Result<()> {
    say(&format!("installing {packages} for the tests in {}", prefix.display()));
    let mut create = Command::new("micromamba");
    create.args(["create", "--yes", "--quiet", "--channel", "conda-forge", "--prefix"]);
    run(create.arg(prefix).args(packages.split(' ')))
}

fn apt_get(arguments: &[&str]) -> Result<()> {
    // `invoke-rc.d` starts no services in runlevel 1.
    let quiet = [("DEBIAN_FRONTEND", "noninteractive"), ("RUNLEVEL", "1")];
    run(Command::new("apt-get").arg("-qq").args(arguments).envs(quiet))
}

pub(crate) fn has(program: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

pub(crate) fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Returns the standard output of `command`. If it fails, the error has all its output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let [text, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    if !output.status.success() {
        bail!("{command:?} failed: {}\n{text}{errors}", output.status);
    }
    Ok(text.into_owned())
}

/// Creates the directory `target` with what `fill` writes into another one, so that no test sees a partial installation.
pub(crate) fn staged(target: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let parent = target.parent().unwrap_or(target);
    fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
    let staging = tempfile::tempdir_in(parent)?;
    fill(staging.path())?;
    // Another process may have installed it concurrently.
    if let Err(error) = fs::rename(staging.path(), target)
        && !target.is_dir()
    {
        bail!("cannot create {}: {error}", target.display());
    }
    Ok(())
}

pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("cannot start {command:?}"))?;
    if !status.success() {
        bail!("{command:?} failed: {status}");
    }
    Ok(())
}

#[allow(clippy::print_stderr, reason = "an installation takes a minute, and changes the machine")]
pub(crate) fn say(what: &str) {
    eprintln!("{what}");
}
