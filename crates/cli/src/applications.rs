//! Resumes imports, hands a module over to one, and lists and removes the applications that copy events.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_operator_api::applications::{HandOver, Importer, Lost, LostBy, LostJob};
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use hyper::StatusCode;

use crate::client::Call;
use crate::operator::{Target, encoded};
use crate::output::{Row, printable, quoted, row, table_of};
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
            let lost = operator.get::<Lost>(&path(&application, "lost")).await?;
            target.output.write(&lost.json, || losses(&application, &lost))
        }
        ImportsCommand::Resume { application } => {
            let mut operator = target.connect_with(LIST_TIMEOUT).await?;
            // Nothing counts the copied effects after the resume, whose response may not arrive.
            if target.output.format == OutputFormat::Text {
                let lost = operator.get::<Lost>(&path(&application, "lost")).await?;
                target.output.write(&lost.json, || losses(&application, &lost))?;
            }
            let call = Call::post(path(&application, "resume"), &());
            let answer = operator.request(call, StatusCode::OK).await?;
            let lost = answer.reply::<Lost>()?;
            target.output.write(&lost.json, || format!("the import of {application} is resumed"))
        }
        ImportsCommand::HandOver { application, with_sends } => {
            let query: Vec<_> =
                with_sends.iter().map(|prefix| format!("withSends={}", encoded(prefix))).collect();
            let call =
                Call::post(format!("{}?{}", path(&application, "hand-over"), query.join("&")), &());
            let mut operator = target.connect_with(backups::TIMEOUT).await?;
            let answer = operator.request(call, StatusCode::CREATED).await?;
            let moved = answer.reply::<HandOver>()?;
            target.output.write(&moved.json, || next_steps(program, &application, &moved))
        }
    }
}

pub(crate) async fn exports(command: ExportsCommand, target: &Target) -> Done {
    match command {
        ExportsCommand::List => {
            let row = |importer: &Importer| row!(importer; application, position);
            target.list("/cluster/importers", "importers", row).await
        }
        ExportsCommand::Remove { name } => {
            let call = Call::delete(format!("/cluster/importers/{}", encoded(&name)));
            target.change(call, &format!("importer {name} is forgotten")).await
        }
    }
}

fn next_steps(program: &Program, application: &str, moved: &HandOver) -> String {
    let HandOver { sagas, sends, .. } = moved;
    let number = moved.backup.number;
    let name = &program.name;
    let dir = quoted(&moved.backup_dir);
    let left = moved.named_sends_left.iter().map(|job| format!("  {}\n", printable(job)));
    let left = match left.collect::<String>() {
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

fn losses(application: &str, lost: &Lost) -> String {
    let jobs = &lost.jobs;
    let mut lines = vec![
        format!("what restores have broken in the calls with {application}, without direct calls:"),
        format!("copied effects: {}", lost.copied_effects),
        format!("sends and steps: {}", jobs.len()),
    ];
    if !jobs.is_empty() {
        lines.push(table_of_jobs(jobs));
    }
    let undecided = &lost.undecided;
    if !undecided.is_empty() {
        lines.push(
            "steps that an open saga may still repeat; ask again when it has ended:".to_owned(),
        );
        lines.push(table_of_jobs(undecided));
    }
    for gap in &lost.gaps {
        lines.push(format!("INCOMPLETE: {}", printable(gap)));
    }
    lines.join("\n")
}

/// A table of lost jobs, with a block of rows for each restore.
fn table_of_jobs(jobs: &[LostJob]) -> String {
    let mut restores: BTreeMap<String, Vec<Row>> = BTreeMap::new();
    for job in jobs {
        let step = job.step.unwrap_or_default();
        let what = match &job.send {
            Some(name) => format!("send {name}"),
            None if job.is_compensation => format!("compensation {step}"),
            None => format!("step {step}"),
        };
        let saga = job.saga.as_ref();
        let side = if job.lost_by == LostBy::Caller { "caller" } else { "callee" };
        let heading = format!("lost by the {side}, after its position {}:", job.lost_after);
        restores.entry(heading).or_default().push(row!(job;
            caller, callee,
            saga: saga.map(|saga| &saga.command),
            key: saga.map(|saga| &saga.key),
            principal: saga.map(|saga| &saga.principal),
            job: what, command, at, position,
        ));
    }
    let blocks = restores.iter().map(|(heading, rows)| format!("{heading}\n{}", table_of(rows)));
    blocks.collect::<Vec<_>>().join("\n")
}
