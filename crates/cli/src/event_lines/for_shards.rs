//! Runs `events export-lines --for-shard`: writes the events of a running node into one file for each future shard,
//! and prints what stays behind.

use std::error::Error;
use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use catga::applications::{LeftBehind, ShardExport, Shards};
use catga::history::{ExportRange, ExportSource, ExportedPage, HistoryCursor};
use catga::{Fault, FaultCode};
use catga_host::BoxFuture;
use catga_operator_api::List;
use serde::de::DeserializeOwned;
use serde_json::json;
use tempfile::NamedTempFile;

use super::{BATCH_TIMEOUT, ExportLines, cannot, fault_of};
use crate::failure::CommandError;
use crate::node::NodeApi;
use crate::output::printable;
use crate::{Done, Program, progress};

/// The name of the part that has the events without a shard.
const UNPLACED: &str = "unplaced";

/// The value of `--for-shard`.
#[derive(Clone, Copy, Debug)]
pub(super) enum ShardChoice {
    All,
    One(usize),
}

/// The events of one shard, or the unplaced events.
struct Part {
    name: String,
    events: usize,
    /// `None` if the part is only counted.
    file: Option<NewFile>,
}

/// A file that gets its name once the export is complete. Only its owner can read it.
struct NewFile {
    path: PathBuf,
    content: NamedTempFile,
}

impl ShardChoice {
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        if text == "all" {
            return Ok(Self::All);
        }
        text.parse().map(Self::One).map_err(|_| "expected the number of a shard, from 0, or `all`")
    }
}

impl ExportLines {
    /// The result is false if something stays behind that blocks the move.
    pub(super) async fn run_for_shards(&self, program: &Program, choice: ShardChoice) -> Done {
        let shards = future_shards(program, choice)?;
        let mut parts = self.parts(shards, choice)?;
        let node = self.target.connect_with(BATCH_TIMEOUT).await?;
        let mut export = ShardExport::from_source(Box::new(node), shards);
        if self.decrypt {
            export = export.decrypted();
        }

        let failed = |fault: Fault| CommandError::new(fault.code().as_str(), fault.message());
        let mut report = progress::in_intervals();
        while let Some(page) = export.next().await.map_err(failed)? {
            let of_shards = (0..shards.applications().len()).map(|number| page.of_shard(number));
            for (part, lines) in parts.iter_mut().zip(of_shards.chain([page.unplaced()])) {
                part.add(lines)?;
            }
            report(&format!("read {} events", parts.iter().map(|part| part.events).sum::<usize>()));
        }
        let left_behind = export.left_behind().await.map_err(failed)?;

        let json = report_as_json(&parts, &left_behind);
        let text = report_as_text(&parts, &left_behind);
        self.persist(parts, choice)?;
        self.target.output.write(&json, || text)?;
        Ok(left_behind.iter().all(|left| !left.blocks_move))
    }

    /// One part for each shard, and a last one for the unplaced events.
    fn parts(&self, shards: &Shards, choice: ShardChoice) -> Result<Vec<Part>, CommandError> {
        let names = shards.applications().iter().map(String::as_str).chain([UNPLACED]);
        let mut parts = Vec::new();
        for (number, name) in names.enumerate() {
            let path = match choice {
                ShardChoice::All => Some(self.into.join(format!("{name}.jsonl"))),
                ShardChoice::One(chosen) => (chosen == number).then(|| self.into.clone()),
            };
            let file = match path {
                Some(path) => Some(NewFile { path, content: self.temporary_file()? }),
                None => None,
            };
            parts.push(Part { name: name.to_owned(), events: 0, file });
        }
        Ok(parts)
    }

    fn persist(&self, parts: Vec<Part>, choice: ShardChoice) -> Result<(), CommandError> {
        let files: Vec<_> = parts.into_iter().filter_map(|part| part.file).collect();
        // All files are synced before the first gets its name, so that a full disk leaves no shard without its file.
        for NewFile { path, content } in &files {
            content.as_file().sync_all().map_err(|error| cannot("create", path, &error))?;
        }
        if matches!(choice, ShardChoice::All) {
            fs::create_dir(&self.into).map_err(|error| cannot("create", &self.into, &error))?;
        }
        for NewFile { path, content } in files {
            let persisted = content.persist_noclobber(&path);
            persisted.map_err(|failure| cannot("create", &path, &failure.error))?;
        }
        Ok(())
    }
}

impl Part {
    fn add(&mut self, lines: &str) -> Result<(), CommandError> {
        self.events += lines.lines().count();
        let Some(NewFile { path, content }) = &mut self.file else { return Ok(()) };
        content.write_all(lines.as_bytes()).map_err(|error| cannot("create", path, &error))
    }

    fn path(&self) -> Option<&Path> {
        self.file.as_ref().map(|file| file.path.as_path())
    }
}

/// The shards of `program`, if `choice` is one of several.
fn future_shards(program: &Program, choice: ShardChoice) -> Result<&Shards, Box<dyn Error>> {
    let Some(shards) = &program.shards else {
        return Err(format!(
            "`{}` does not know your shards: run this command of your own program, which declares them by \
             `Launcher::parse_sharded` or `catga_cli::Program::sharded`",
            program.name
        )
        .into());
    };

    let count = shards.applications().len();
    match choice {
        _ if count < 2 => Err("give the number of the future shards, such as `--shards 4`".into()),
        ShardChoice::One(number) if number >= count => {
            Err(format!("there is no shard {number} among {count}, counted from 0").into())
        }
        _ => Ok(shards),
    }
}

fn report_as_json(parts: &[Part], left_behind: &[LeftBehind]) -> serde_json::Value {
    let describe = |part: &Part| {
        let file = part.path().map(|path| path.display().to_string());
        json!({ "name": part.name, "events": part.events, "file": file })
    };
    let mut shards: Vec<_> = parts.iter().map(describe).collect();
    let unplaced = shards.pop();
    json!({ "shards": shards, "unplaced": unplaced, "leftBehind": left_behind })
}

fn report_as_text(parts: &[Part], left_behind: &[LeftBehind]) -> String {
    let mut text = String::new();
    for part in parts {
        let place = match part.path() {
            Some(path) => format!("in {}", path.display()),
            None => "not written".to_owned(),
        };
        let _ = writeln!(text, "{}: {} events, {place}", part.name, part.events);
    }

    for left in left_behind {
        let heading = if left.blocks_move { "BLOCKS THE MOVE" } else { "left behind" };
        let bound = if left.is_partial { "at least " } else { "" };
        let _ = write!(text, "\n{heading}: {bound}{} {}", left.count, left.kind);
        if !left.examples.is_empty() {
            let _ = write!(text, " ({})", printable(&left.examples.join(", ")));
        }
        let _ = writeln!(text, "\n  {}", left.advice);
    }
    text
}

impl ExportSource for NodeApi {
    fn page(&mut self, range: ExportRange) -> BoxFuture<'_, Result<ExportedPage, Fault>> {
        let mut path = format!("/cluster/history/export?decrypt={}", range.decrypts);
        if let Some((after, before)) = range.after.zip(range.before) {
            let _ = write!(path, "&after={after}&before={before}");
        }
        Box::pin(read(self, path))
    }

    fn left_behind(&mut self, end: HistoryCursor) -> BoxFuture<'_, Result<Vec<LeftBehind>, Fault>> {
        let path = format!("/cluster/history/export/left-behind?before={end}");
        Box::pin(async move { Ok(read::<List<LeftBehind>>(self, path).await?.items) })
    }
}

async fn read<T: DeserializeOwned>(node: &mut NodeApi, path: String) -> Result<T, Fault> {
    let reply = node.get(&path).await;
    Ok(reply.map_err(|error| fault_of(error, FaultCode::DependencyUnavailable))?.body)
}
