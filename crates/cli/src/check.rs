//! The command `check`: tries this build on a copy of a backup, a stopped node or a running cluster.
//!
//! It restores a private copy, and runs the start on it up to the point where the node would begin to work. The start
//! stops at the first stage that refuses, so a repair may reveal further refusals. An interrupted check leaves
//! `catga-check-*` in the directory for temporary files. What it cannot see:
//!
//! - It only reads PostgreSQL. It refuses a table there whose schema has changed without its version, but tries no
//!   statement of that table, and does not compare its rows.
//! - A backup has no cursors of subscribers with `each = "node"`. So it compares their names with those of the last
//!   release, and foresees no pause of them.
//! - It skips the jobs of another program on the journal, if the two share no handler, read model or subscriber.
//!   Otherwise each reports the jobs of the other as stuck.
//! - It asks no other application, so it only warns of a new event type of an import.
//! - Events do not show which tags, leases, named jobs and ids a handler has used, so it does not check their shards.

mod download;
mod scratch;

use std::error::Error;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, io};

use catga::admin::Backups;
use catga::tools::{self, CheckRequest, ReleaseCheck, UnreadableEvents, Which};
use catga_runtime::CHECK_VARIABLE;
use clap::Args;
use serde_json::json;

pub(crate) use self::scratch::scratch_dir;
use crate::operator::Target;
use crate::output::printable;
use crate::{Done, Output, Program, events};

/// The data to check, and the program that reads it.
#[derive(Debug, Args)]
pub(crate) struct Check {
    /// A directory of backups, `s3://BUCKET/PREFIX`, or the data directory of a stopped node.
    #[arg(value_name = "BACKUP_DIR|DIR", required_unless_present = "url")]
    dir: Option<PathBuf>,
    /// Which backup: `latest`, the default, or a number that `backups` shows.
    #[arg(long, conflicts_with = "url")]
    which: Option<Which>,
    /// Download the data from this running node instead. It needs the admin token.
    #[arg(long, visible_alias = "at", conflicts_with = "dir")]
    url: Option<String>,
    /// The format of the result.
    #[command(flatten)]
    pub(crate) output: Output,
    /// Check this program instead, with its arguments. It runs up to the start of its node.
    #[arg(last = true, value_name = "PROGRAM")]
    other_program: Vec<OsString>,
}

impl Check {
    /// True if the check is for the program that runs it.
    pub(crate) fn is_of_own_program(&self) -> bool {
        self.other_program.is_empty()
    }

    pub(crate) async fn run(self, program: &Program) -> Done {
        if self.is_of_own_program() && program.name == "catga" {
            let why = "`catga` does not know your types: name your program, as in `catga check BACKUP_DIR -- \
                       target/release/shop`";
            return Err(why.into());
        }
        let scratch = scratch_dir()?;
        let dir = self.dir.clone().unwrap_or_else(|| scratch.path().join("download"));
        if let Some(at) = self.url.clone() {
            Box::pin(download::download(&Target { at, output: self.output }, &dir)).await?;
        }

        let check = match &program.builder {
            Some(builder) if self.is_of_own_program() => {
                let copy = scratch.path().join("copy");
                tools::check_release(builder.configured(), &dir, self.which, copy).await?
            }
            _ => self.in_other_process(&dir, scratch.path())?,
        };
        let of_shards = match &program.shards {
            Some(shards) => tools::check_shards(&dir, self.which, shards)?,
            None => Vec::new(),
        };

        let mut json = serde_json::to_value(&check)?;
        json["passes"] = json!(check.passes());
        json["shards"] = json!(of_shards);
        self.output.write(&json, || as_text(&check, &of_shards))?;
        Ok(check.passes())
    }

    /// Runs the program so that the start of its node makes the check. Only there is its builder known.
    fn in_other_process(
        &self,
        dir: &Path,
        exchange: &Path,
    ) -> Result<ReleaseCheck, Box<dyn Error>> {
        let dir = if Backups::is_url(dir) { dir.to_owned() } else { std::path::absolute(dir)? };
        let backup = if let Some(Which::Number(number)) = self.which { Some(number) } else { None };
        CheckRequest { dir, backup }.write(exchange)?;

        let path = match self.other_program.first() {
            Some(path) => PathBuf::from(path),
            None => env::current_exe()?,
        };
        let status = Command::new(&path)
            .args(self.other_program.iter().skip(1))
            .env(CHECK_VARIABLE, std::path::absolute(exchange)?)
            .stdin(Stdio::null())
            // Standard output has only the result.
            .stdout(io::stderr())
            .status();
        let path = path.display();
        let status = status
            .map_err(|error| io::Error::new(error.kind(), format!("cannot run {path}: {error}")))?;
        let result = CheckRequest::result(exchange).ok_or_else(|| {
            format!(
                "{path} has ended ({status}) before it started a node; give it the variables that it needs, and \
                 its arguments as in `check BACKUP_DIR -- {path} ARGUMENTS`"
            )
        })?;
        Ok(result?)
    }
}

fn as_text(check: &ReleaseCheck, of_shards: &[String]) -> String {
    let unreadable: Vec<_> = check.unreadable.iter().map(describe).collect();
    let sections = [
        ("REFUSED", &check.refusals[..]),
        ("UNREADABLE", &unreadable[..]),
        ("STUCK", &check.stuck_reasons[..]),
        ("WARNING", &check.warnings[..]),
        ("SHARDS", of_shards),
    ];
    let mut text = String::new();
    for (label, lines) in sections {
        for line in lines {
            text += &format!("{label:<10}  {}\n", printable(line));
        }
    }
    if check.stuck > 0 {
        text += "Keep the names of the commands and steps of stuck work, and their handlers, until it has ended. Give a \
                 new field of a command `#[serde(default)]`, and any other change a `version` with a `past`. Or end the \
                 work with the running release, by `sagas cancel` or `sends discard`.\n";
    }
    text += &check.tenants.as_ref().map(events::tenants::as_text).unwrap_or_default();

    let ReleaseCheck { events, sagas, jobs, stuck, .. } = check;
    let refusals = check.refusals.len();
    let unreadable: u64 = check.unreadable.iter().map(|events| events.count).sum();
    let verdict = if check.passes() { "can run" } else { "cannot run" };
    format!(
        "{text}{refusals} refusals; {events} events, {unreadable} unreadable; {sagas} sagas and {jobs} jobs, {stuck} \
         stuck\nThis build {verdict} on this data."
    )
}

fn describe(events: &UnreadableEvents) -> String {
    let UnreadableEvents { event, version, count, stream, position, reason, .. } = events;
    format!("{count} of `{event}` version {version}, first at {position} in {stream}: {reason}")
}
