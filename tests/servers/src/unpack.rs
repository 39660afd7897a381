//! Unpacks packages of Debian into a private directory, which needs no root.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::install::{output, say, staged};
use crate::program::{Program, matching, private_directory};

/// Runs the program of its own name in `DIRECTORY`, with the unpacked libraries.
const LAUNCHER: &str = r#"#!/bin/sh
root=${0%/bin/*}/root
for libraries in "$root"/usr/lib/*-linux-* "$root"/lib/*-linux-*; do
    export LD_LIBRARY_PATH="$libraries${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
done
exec "$root/DIRECTORY/${0##*/}" "$@"
"#;

/// Unpacks `program` in its prefix, whose `bin` gets a launcher for it and for each program beside it.
pub(crate) fn program(program: &Program) -> Result<()> {
    staged(&program.prefix(), |prefix| {
        let (root, bin) = (prefix.join("root"), prefix.join("bin"));
        package(program.debian, &root)?;
        let patterns = program.directories.iter().chain(&["/usr/bin"]);
        let mut places = patterns.flat_map(|it| matching(&format!("{}{it}", root.display())));
        let place = places.find(|place| place.join(program.programs[0]).is_file());
        let place = place.with_context(|| format!("the package lacks {}", program.name))?;
        let launcher = LAUNCHER.replace("DIRECTORY", &place.strip_prefix(&root)?.to_string_lossy());
        fs::create_dir(&bin)?;
        for entry in fs::read_dir(place)? {
            let path = bin.join(entry?.file_name());
            fs::write(&path, &launcher)?;
            fs::set_permissions(path, Permissions::from_mode(0o755))?;
        }
        Ok(())
    })
}

/// Unpacks a package in `root`, with those of its dependencies that the system lacks.
pub(crate) fn package(name: &str, root: &Path) -> Result<()> {
    say(&format!("unpacking {name} for the tests in {}", private_directory().display()));
    // The lists of the system may be stale, and only root can update them.
    let (lists, cache) = (private_directory().join("apt-lists"), tempfile::tempdir()?);
    let archives = cache.path().join("archives");
    for directory in [&lists, &archives] {
        fs::create_dir_all(directory.join("partial"))?;
    }
    let download = ["install", "--download-only", "--reinstall", "--no-install-recommends", name];
    for arguments in [&["update"][..], &download] {
        let mut apt = Command::new("apt-get");
        apt.arg("-o").arg(format!("Dir::State::Lists={}", lists.display()));
        apt.arg("-o").arg(format!("Dir::Cache={}", cache.path().display()));
        // The lock guards the packages of the system, which a download does not change.
        output(apt.args(["-o", "Debug::NoLocking=true", "-qq"]).args(arguments))?;
    }
    for entry in fs::read_dir(archives)? {
        let file = entry?.path();
        if file.extension().is_some_and(|it| it == "deb") {
            output(Command::new("dpkg-deb").arg("--extract").arg(file).arg(root))?;
        }
    }
    Ok(())
}
