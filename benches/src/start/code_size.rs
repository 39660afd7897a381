//! Counts bytes of machine code.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// The libraries in `benches/examples`.
pub(super) const LIBRARIES: [&str; 2] = ["one_command", "five_commands"];

const FURTHER_COMMANDS: u64 = 4;

/// The code for each further command with its route.
///
/// `build` is a `cargo build` in a profile that is or inherits `dev`. The [`LIBRARIES`] are examples of `package`.
pub(super) fn of_command(mut build: Command, package: &str) -> Result<u64> {
    build.args(["--quiet", "--message-format", "json-render-diagnostics"]);
    build.args(LIBRARIES.iter().flat_map(|&name| ["--example", name]));
    // These change the count, and variables may set them for the whole profile.
    for setting in ["codegen-units=1", "debug=false"] {
        build.arg("--config").arg(format!("profile.dev.package.{package}.{setting}"));
    }
    let messages = output(&mut build)?;
    let [one, five] = LIBRARIES.map(|name| {
        let mut messages = messages.lines().filter_map(|it| serde_json::from_str::<Value>(it).ok());
        let artifact = messages.rfind(|it| it["target"]["name"] == name).unwrap_or_default();
        let file = artifact["filenames"][0].as_str();
        of_file(Path::new(file.with_context(|| format!("cargo has not built {name}"))?))
    });
    let one = one?;
    let five = five?;
    ensure!(five > one, "further commands add no code: {one} and {five} bytes");
    Ok((five - one) / FURTHER_COMMANDS)
}

/// The code in a program or a library. `size` is part of binutils, which the linker needs too.
fn of_file(file: &Path) -> Result<u64> {
    let bytes = text_bytes(&output(Command::new("size").arg("-A").arg(file))?);
    ensure!(bytes > 0, "`size` finds no code in {}", file.display());
    Ok(bytes)
}

/// Adds up lines such as `.text.name 120 0`. A library has such a section for each function.
fn text_bytes(sections: &str) -> u64 {
    let code = sections.lines().filter(|line| line.starts_with(".text"));
    code.filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok()).sum()
}

fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot start {name}"))?;
    ensure!(output.status.success(), "{name} failed: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sections_of_code_count() {
        let sections = "section size addr\n.text 7 64\n.text.main 30 0\n.rodata 500 0\nTotal 537\n";
        assert_eq!(text_bytes(sections), 37);
    }
}
