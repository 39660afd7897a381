//! Resumes imports, hands a module over to one, and lists and removes the applications that copy events.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use hyper::StatusCode;
use serde_json::Value;

use crate::client::Call;
use crate::node::rejection;
use crate::operator::{Target, encoded};
use crate::output::{items, printable, quoted, table_of, text};
use crate::{Done, OutputFormat, Program, backups};

/// How long a list of losses may take. It reads the histories of both sides since a backup.
const LIST_TIMEOUT: Duration = Duration::from_hours(1);

/// The commands for imports.
#[derive(Debug, Subcommand)]
pub(crate) enum ImportsCommand {
    /// Show the sends, steps and copied effects that this application or an imported one has lost by a restore.
    Lost {
        /// The name of the import, of one shard, or of all shards.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        application: String,
    },
    /// Show what an application has lost, and let sends, steps and the copy go on. It repairs nothing.
    Resume {
        /// The name of the import.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        application: String,
    },
    /// Move the module that an import has replaced into an application of its own, which must not run yet.
    ///
    /// It makes a backup for that application in the BACKUP_DIR of the node. The sagas and sends that this program can
    /// neither run nor call end here, and go on there. After a failure, run it again.
    HandOver {
        /// The name of the import.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        application: String,
        /// Also move the sends whose names begin with this. It may be repeated; `none` moves none.
        #[arg(long, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        with_sends: Vec<String>,
    },
}

/// The commands for exports.
#[derive(Debug, Subcommand)]
pub(crate) enum ExportsCommand {
    /// List the applications that copy events, each with the position up to which it has them.
    List,
    /// Stop keeping events for an application that has not copied them. Its next read lists it again.
    Remove {
        /// Its name, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
}

pub(crate) async fn imports(program: &Program, command: ImportsCommand, target: &Target) -> Done {
    let path = |name: &str, end: &str| format!("/cluster/imports/{}/{end}", encoded(name));
    match command {
        ImportsCommand::Lost { application } => {
            let mut operator = target.connect_with(LIST_TIMEOUT).await?;
            let lost = operator.get(&path(&application, "lost")).await?;
            target.output.write(&lost, || losses(&application, &lost))
        }
        ImportsCommand::Resume { application } => {
            let mut operator = target.connect_with(LIST_TIMEOUT).await?;
            // Nothing counts the copied effects after the resume, whose response may not arrive.
            if target.output.format == OutputFormat::Text {
                let lost = operator.get(&path(&application, "lost")).await?;
                target.output.write(&lost, || losses(&application, &lost))?;
            }
            let call = Call::post(path(&application, "resume"), &());
            let answer = operator.request(call, StatusCode::OK).await?;
            let lost = answer.json().ok_or_else(|| rejection(&answer))?;
            target.output.write(&lost, || format!("the import of {application} is resumed"))
        }
        ImportsCommand::HandOver { application, with_sends } => {
            let query: Vec<_> =
                with_sends.iter().map(|it| format!("withSends={}", encoded(it))).collect();
            let call =
                Call::post(format!("{}?{}", path(&application, "hand-over"), query.join("&")), &());
            let mut operator = target.connect_with(backups::TIMEOUT).await?;
            let answer = operator.request(call, StatusCode::CREATED).await?;
            let moved = answer.value();
            let dir = moved["backupDir"].as_str().ok_or_else(|| rejection(&answer))?;
            target.output.write(&moved, || next_steps(program, &application, dir, &moved))
        }
    }
}

pub(crate) async fn exports(command: ExportsCommand, target: &Target) -> Done {
    match command {
        ExportsCommand::List => {
            target.list("/cluster/importers", "importers", &["application", "position"]).await
        }
        ExportsCommand::Remove { name } => {
            let call = Call::delete(format!("/cluster/importers/{}", encoded(&name)));
            target.change(call, &format!("importer {name} is forgotten")).await
        }
    }
}

fn next_steps(program: &Program, application: &str, dir: &str, moved: &Value) -> String {
    let number = &moved["backup"]["number"];
    let name = &program.name;
    let dir = quoted(dir);
    let sagas = &moved["sagas"];
    let sends = &moved["sends"];
    let left = items(&moved["namedSendsLeft"]);
    let left: Vec<_> = left.iter().map(|it| format!("  {}\n", printable(text(it)))).collect();
    let left = match left.concat() {
        names if names.is_empty() => names,
        names => format!(
            "named sends that stay here, and that {application} cannot replace or remove (up to 100):\n{names}"
        ),
    };
    format!(
        "{application} is handed over in backup {number}\nmoved sagas: {sagas}\nmoved sends: {sends}\n{left}\n\
         Restore this backup, and no other, into the data directory of {application}:\n\n  \
         {name} restore {dir} --which {number} --name node1 --into NEW_DATA_DIR\n\n\
         Start {application} with that directory and a BACKUP_DIR of its own. Then let it run its jobs and serve its exports:\n\n  \
         DATA_DIR=NEW_DATA_DIR {name} resume --at NEW_ADDRESS"
    )
}

fn losses(application: &str, lost: &Value) -> String {
    let jobs = items(&lost["jobs"]);
    let mut lines = vec![
        format!("what restores have broken in the calls with {application}, without direct calls:"),
        format!("copied effects: {}", lost["copiedEffects"]),
        format!("sends and steps: {}", jobs.len()),
    ];
    if !jobs.is_empty() {
        lines.push(table_of_jobs(jobs));
    }
    let undecided = items(&lost["undecided"]);
    if !undecided.is_empty() {
        lines.push(
            "steps that an open saga may still repeat; ask again when it has ended:".to_owned(),
        );
        lines.push(table_of_jobs(undecided));
    }
    for gap in items(&lost["gaps"]) {
        lines.push(format!("INCOMPLETE: {}", printable(text(gap))));
    }
    lines.join("\n")
}

/// A table of lost jobs, with a block of rows for each restore.
fn table_of_jobs(jobs: &[Value]) -> String {
    let columns =
        ["caller", "callee", "saga", "key", "principal", "job", "command", "at", "position"];
    let mut restores: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for job in jobs.iter().filter(|job| job.is_object()) {
        let mut row = job.clone();
        row["key"] = job["saga"]["key"].clone();
        row["principal"] = job["saga"]["principal"].clone();
        row["saga"] = job["saga"]["command"].clone();
        row["job"] = Value::from(match job["send"].as_str() {
            Some(name) => format!("send {name}"),
            None if job["isCompensation"] == true => format!("compensation {}", job["step"]),
            None => format!("step {}", job["step"]),
        });
        let side = text(&job["lostBy"]);
        let lost_after = text(&job["lostAfter"]);
        let heading = printable(&format!("lost by the {side}, after its position {lost_after}:"));
        restores.entry(heading).or_default().push(row);
    }
    let blocks =
        restores.iter().map(|(heading, rows)| format!("{heading}\n{}", table_of(rows, &columns)));
    blocks.collect::<Vec<_>>().join("\n")
}
