//! Imports and exports the events of a running node as JSON lines.

mod for_shards;

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga::history::{EventImport, ExportedPage, ImportProgress, ImportTarget};
use catga::{Fault, FaultCode};
use catga_host::BoxFuture;
use clap::Args;
use hyper::StatusCode;
use serde_json::json;
use tempfile::NamedTempFile;
use tokio::io::{AsyncRead, ReadBuf};

use self::for_shards::ShardChoice;
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::NodeApi;
use crate::operator::Target;
use crate::output::printable;
use crate::{Done, Program, progress};

/// Longer than a node retries one batch.
const BATCH_TIMEOUT: Duration = Duration::from_secs(90);

/// The input of an import.
#[derive(Debug, Args)]
pub(crate) struct ImportLines {
    /// A file with one event in each line, or `-` for standard input.
    file: PathBuf,
    /// The name under which the journal keeps the progress. Repeat an import under the same name.
    #[arg(long)]
    name: String,
    /// Append also to streams that another import has written to. Lines that both have are recorded twice.
    #[arg(long)]
    append: bool,
    /// The time zone of times that have none, such as `UTC` or `Europe/Berlin`.
    #[arg(long, allow_hyphen_values = true)]
    zone: Option<String>,
    #[command(flatten)]
    pub(crate) target: Target,
}

/// The output of an export.
#[derive(Debug, Args)]
pub(crate) struct ExportLines {
    /// The new file, such as `events.jsonl`. With `--for-shard all`, a new directory.
    #[arg(long, value_name = "FILE")]
    into: PathBuf,
    /// Write personal data as plain text, which an import needs. No erasure reaches the file.
    #[arg(long)]
    decrypt: bool,
    /// Write only the events of this future shard, counted from 0, or with `all` a file for each. Also list what the
    /// shards will lack. If that blocks the move, the exit code is 1. See docs/recipes/grow-to-shards.md.
    #[arg(long, value_name = "NUMBER|all", value_parser = ShardChoice::parse)]
    for_shard: Option<ShardChoice>,
    #[command(flatten)]
    pub(crate) target: Target,
}

impl ImportLines {
    pub(crate) async fn run(self) -> Done {
        let input: Box<dyn Read + Send> = if self.file == Path::new("-") {
            Box::new(io::stdin())
        } else {
            Box::new(File::open(&self.file).map_err(|error| cannot("read", &self.file, &error))?)
        };
        let text = |done: ImportProgress| {
            let ImportProgress { imported, skipped, .. } = done;
            format!("imported {imported} events; {skipped} were imported before")
        };
        let mut report = progress::in_intervals();
        let node = self.target.connect_with(BATCH_TIMEOUT).await?;
        let mut import = EventImport::to(Box::new(node), &self.name)
            .on_progress(move |done| report(&format!("line {}: {}", done.lines, text(done))));
        if let Some(zone) = &self.zone {
            import = import.zone(zone);
        }
        if self.append {
            import = import.append();
        }
        let refused = |fault: Fault| CommandError::new(fault.code().as_str(), fault.message());
        // Standard input and pipes can be read only once.
        if self.file != Path::new("-") && self.file.is_file() {
            let file =
                File::open(&self.file).map_err(|error| cannot("read", &self.file, &error))?;
            import.check(Blocking(Box::new(file))).await.map_err(refused)?;
        }
        let done = import.read(Blocking(input)).await.map_err(refused)?;
        self.target.output.write(&json!(done), || text(done))
    }
}

impl ExportLines {
    pub(crate) async fn run(self, program: &Program) -> Done {
        let failed = |error: io::Error| cannot("create", &self.into, &error);
        if self.into == Path::new("-") {
            let why = "an export needs a file, which gets its name only when it is complete";
            return Err(failed(io::Error::new(io::ErrorKind::InvalidInput, why)).into());
        }
        if self.into.exists() {
            return Err(failed(io::ErrorKind::AlreadyExists.into()).into());
        }
        if let Some(choice) = self.for_shard {
            return self.run_for_shards(program, choice).await;
        }
        let mut file = self.temporary_file()?;
        let mut node = self.target.connect().await?;
        let mut report = progress::in_intervals();
        let mut range = Some(String::new());
        let mut events = 0;
        let mut left_out = Vec::new();
        while let Some(query) = range {
            let path = format!("/cluster/history/export?decrypt={}{query}", self.decrypt);
            let page = node.get::<ExportedPage>(&path).await?.body;
            file.write_all(page.lines.as_bytes()).map_err(failed)?;
            events += page.lines.lines().count();
            page.add_left_out(&mut left_out);
            range = page.next.map(|next| format!("&after={next}&before={}", page.before));
            report(&format!("read {events} events"));
        }
        file.as_file().sync_all().map_err(failed)?;
        file.persist_noclobber(&self.into).map_err(|failure| failed(failure.error))?;
        self.target.output.write(&json!({ "exported": events, "leftOut": left_out }), || {
            let done = format!("exported {events} events to {}", self.into.display());
            match printable(&left_out.join(", ")).as_str() {
                "" => done,
                names => format!("{done}\nleft out, since they are not portable: {names}"),
            }
        })
    }

    /// A file beside `--into`, which gets its name once it is complete. Only its owner can read it.
    fn temporary_file(&self) -> Result<NamedTempFile, CommandError> {
        let created = NamedTempFile::new_in(self.into.with_file_name("."));
        created.map_err(|error| cannot("create", &self.into, &error))
    }
}

impl ImportTarget for NodeApi {
    fn submit(&mut self, batch: Bytes) -> BoxFuture<'_, Result<Bytes, Fault>> {
        Box::pin(async {
            let call = Call::post_encoded("/cluster/history/import", batch);
            let answer = self.request(call, StatusCode::OK).await;
            Ok(answer.map_err(|error| fault_of(error, FaultCode::InDoubt))?.body.clone())
        })
    }
}

/// Blocks its task, since the command has nothing else to do meanwhile.
struct Blocking(Box<dyn Read + Send>);

impl AsyncRead for Blocking {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.read(buffer.initialize_unfilled()).map(|count| buffer.advance(count)))
    }
}

/// Converts the error of a request. `otherwise` is the code for an error that is no fault, such as a lost connection.
fn fault_of(error: CommandError, otherwise: FaultCode) -> Fault {
    let other = if error.code == "unauthorized" { FaultCode::Denied } else { otherwise };
    Fault::new(FaultCode::parse(&error.code).unwrap_or(other), error.detail)
}

fn cannot(verb: &str, path: &Path, error: &io::Error) -> CommandError {
    CommandError::of(error).within(&format!("cannot {verb} {}", path.display()))
}
