//! Checks that a program can read a history, and samples its events for tests.

pub(crate) mod tenants;

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use catga::applications::Shards;
use catga::tools::{self, EventCheck, EventReaders, Rebuild, RebuiltView, UnreadableEvent, Which};
use clap::Subcommand;
use serde_json::{Value, json};

use crate::data_dir::data_dir;
use crate::event_lines::{ExportLines, ImportLines};
use crate::incident::ExportStreams;
use crate::output::{add_row, table};
use crate::{Done, Output, OutputFormat, Program};

/// The commands for recorded events.
#[derive(Debug, Subcommand)]
pub(crate) enum EventsCommand {
    /// Read every event with the types of this program, and list the unreadable events. If any, the exit code is 1.
    ///
    /// With tenants, also list the streams and people that have no owner, or that several tenants have used.
    /// With shards, also list the aggregates and unique indexes that their declarations would refuse.
    Check {
        /// A data directory that no node uses, or a directory of backups [default: DATA_DIR].
        #[arg(value_name = "DIR|BACKUP_DIR")]
        dir: Option<PathBuf>,
        /// Which backup: `latest`, the default, or a number that `backups` shows.
        #[arg(long)]
        which: Option<Which>,
        /// Instead, list each projection and table that would differ if rebuilt without the earlier events of ended or
        /// restarted streams. The exit code is 1 unless all are the same.
        #[arg(long)]
        without_ended: bool,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Write one event of each name and version to a file, so that tests can check that the program reads them.
    ///
    /// Existing files are kept. The files contain real data: look at them before you commit them.
    Sample {
        /// A data directory that no node uses, or a directory of backups [default: DATA_DIR].
        #[arg(value_name = "DIR|BACKUP_DIR")]
        dir: Option<PathBuf>,
        /// The directory of the files, such as `tests/events`.
        #[arg(long, value_name = "TESTS_DIR")]
        into: PathBuf,
        /// Which backup: `latest`, the default, or a number that `backups` shows.
        #[arg(long)]
        which: Option<Which>,
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
    /// Save streams of a running node as an incident file, on which a test can run a handler.
    Export(Box<ExportStreams>),
    /// Import events from JSON lines into a running node, with their original times. Repeat it to continue.
    ImportLines(Box<ImportLines>),
    /// Export the events of a running node as JSON lines, which `import-lines` reads.
    ExportLines(Box<ExportLines>),
}

pub(crate) async fn run(program: &Program, command: EventsCommand) -> Done {
    match command {
        EventsCommand::Check { dir, which, without_ended, output } => {
            let dir = data_dir(dir)?;
            if without_ended {
                let readers = program.readers.as_ref().ok_or(
                    "`--without-ended` needs your projections and tables: run `events check` of your own program, \
                     which names them by `Program::reading` or `Launcher::reading`",
                )?;
                return compare_rebuilds(&dir, which, readers, output);
            }
            let readers = match (&program.readers, &program.builder) {
                (Some(readers), _) => readers.clone(),
                (None, Some(builder)) => builder.configured().history_types().into(),
                (None, None) => {
                    return Err(program.advice_to_check("the types of your events").into());
                }
            };
            check(&dir, which, &readers, program.shards.as_ref(), output)
        }
        EventsCommand::Sample { dir, into, which, output } => {
            sample(&data_dir(dir)?, which, &into, output)
        }
        EventsCommand::Export(export) => export.run().await,
        EventsCommand::ImportLines(import) => import.run().await,
        EventsCommand::ExportLines(export) => export.run(program).await,
    }
}

/// Writes each unreadable event as soon as it is found, since there may be very many.
fn check(
    dir: &Path,
    which: Option<Which>,
    readers: &EventReaders,
    shards: Option<&Shards>,
    output: Output,
) -> Done {
    let of_shards = shards.map(|shards| tools::check_shards(dir, which, shards)).transpose()?;
    let mut out = BufWriter::new(io::stdout().lock());
    let is_json = output.format == OutputFormat::Json;
    if is_json {
        write!(out, "{{\n\"unreadable\": [")?;
    }
    let mut separator = "";
    let checked = tools::check_events(dir, which, readers, |event| {
        if is_json {
            write!(out, "{separator}\n{}", as_json(event))?;
        } else {
            let UnreadableEvent { name, schema, stream, version, position, reason, .. } = event;
            writeln!(
                out,
                "UNREADABLE  `{name}` version {schema}, at {position}, number {version} of {stream}: {reason}"
            )?;
        }
        separator = ",";
        Ok(())
    });
    let check = match checked {
        // The reader has closed the pipe, but an unreadable event was found, so the check fails.
        Err(error) if is_broken_pipe(error.io()) => return Ok(false),
        checked => checked?,
    };
    let written = if is_json {
        writeln!(out, "\n],\n{}\n}}", summary_as_json(&check, of_shards.as_deref()))
    } else {
        writeln!(out, "{}", summary(&check, of_shards.as_deref().unwrap_or_default()))
    };
    match written.and_then(|()| out.flush()) {
        Err(error) if !is_broken_pipe(Some(&error)) => Err(error.into()),
        _ => Ok(check.total().unreadable == 0),
    }
}

fn compare_rebuilds(
    dir: &Path,
    which: Option<Which>,
    readers: &EventReaders,
    output: Output,
) -> Done {
    let views = tools::check_without_ended(dir, which, readers)?;
    let verdict = |view: &RebuiltView| match &view.rebuild {
        Rebuild::Same => ("same", None),
        Rebuild::Fails(why) => ("fails", Some(why.clone())),
        Rebuild::Unknown(why) => ("unknown", Some(why.clone())),
        _ => ("differs", None),
    };
    let json = views.iter().map(|view| {
        let (rebuild, reason) = verdict(view);
        json!({ "kind": view.kind, "name": view.name, "rebuild": rebuild, "reason": reason })
    });
    let same = views.iter().filter(|view| view.rebuild == Rebuild::Same).count();
    let written = output.write(&json.collect(), || {
        let line = |view: &RebuiltView| {
            let (rebuild, reason) = verdict(view);
            let reason = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
            format!("{rebuild:<7}  {} `{}`{reason}\n", view.kind, view.name)
        };
        let lines: String = views.iter().map(line).collect();
        format!(
            "{lines}{same} of {} would be the same without the events of ended streams",
            views.len()
        )
    })?;
    Ok(written && same == views.len())
}

fn is_broken_pipe(error: Option<&io::Error>) -> bool {
    error.is_some_and(|error| error.kind() == io::ErrorKind::BrokenPipe)
}

fn as_json(event: &UnreadableEvent) -> Value {
    json!({
        "event": &*event.name,
        "version": event.schema,
        "position": event.position.to_string(),
        "stream": event.stream.as_str(),
        "streamVersion": event.version,
        "reason": event.reason,
    })
}

/// The other fields of the JSON object.
fn summary_as_json(check: &EventCheck, of_shards: Option<&[String]>) -> String {
    let events = check.events.iter().map(|((name, schema), events)| {
        json!({
            "event": &**name,
            "version": schema,
            "count": events.count,
            "unreadable": events.unreadable,
        })
    });
    let events = events.collect::<Value>();
    let without = json!(check.without_aggregate);
    let tenants = check.tenants.as_ref().map(|survey| json!(survey));
    let tenants = tenants.map(|survey| format!(",\n\"tenants\": {survey:#}")).unwrap_or_default();
    let shards = of_shards.map(|refusals| format!(",\n\"shards\": {:#}", json!(refusals)));
    let shards = shards.unwrap_or_default();
    format!("\"events\": {events:#},\n\"withoutAggregate\": {without}{tenants}{shards}")
}

fn summary(check: &EventCheck, of_shards: &[String]) -> String {
    let mut table = table(&["event", "version", "events", "unreadable"]);
    for ((name, schema), events) in &check.events {
        add_row(&mut table, &[name, schema, &events.count, &events.unreadable]);
    }
    let lines: String =
        crate::table::fitted(&table).lines().map(|line| format!("{}\n", line.trim_end())).collect();
    let total = check.total();
    let note = without_aggregate(&check.without_aggregate);
    let tenants = check.tenants.as_ref().map(tenants::as_text).unwrap_or_default();
    let shards: String = of_shards.iter().map(|refusal| format!("SHARDS  {refusal}\n")).collect();
    format!("{lines}{note}{tenants}{shards}{} events, {} unreadable", total.count, total.unreadable)
}

fn without_aggregate(categories: &BTreeSet<String>) -> String {
    if categories.is_empty() {
        return String::new();
    }
    let names: Vec<_> = categories.iter().map(|name| format!("`{name}`")).collect();
    format!(
        "Streams without an aggregate, of which only projections and subscribers were checked: {}\n",
        names.join(", ")
    )
}

fn sample(dir: &Path, which: Option<Which>, into: &Path, output: Output) -> Done {
    let sampled = tools::sample_events(dir, which, into)?;
    let json = sampled.iter().map(|event| {
        json!({
            "event": &*event.name,
            "version": event.schema,
            "path": event.path,
            "isNew": event.is_new,
        })
    });
    output.write(&json.collect(), || {
        let line = |event: &tools::SampledEvent| {
            let word = if event.is_new { "wrote" } else { "kept" };
            format!("{word:<5}  {}\n", event.path.display())
        };
        let lines: String = sampled.iter().map(line).collect();
        let new = sampled.iter().filter(|event| event.is_new).count();
        format!("{lines}{} events by name and version, {new} new files", sampled.len())
    })
}
