//! Saves a run of a saga, or some streams, as an incident file for tests.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use catga::Position;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use hyper::StatusCode;
use serde_json::json;

use crate::Done;
use crate::client::Call;
use crate::failure::CommandError;
use crate::operator::{Target, encoded};

/// The streams of an incident file.
#[derive(Debug, Args)]
pub(crate) struct ExportStreams {
    /// The streams, such as `order/17`.
    #[arg(
        value_name = "STREAM",
        required_unless_present_any = ["before", "all_streams"],
        value_parser = NonEmptyStringValueParser::new()
    )]
    streams: Vec<String>,
    /// Export all streams of all tenants, so that the file has whatever a handler reads.
    #[arg(long)]
    all_streams: bool,
    /// The streams end with this position [default: the latest].
    #[arg(long)]
    position: Option<Position>,
    /// The streams end before this position, so that a test can run its command again. The file also has the
    /// outcome of that command, and the streams that it has written.
    #[arg(long, value_name = "POSITION", conflicts_with = "position")]
    before: Option<Position>,
    /// The new file, such as `tests/incidents/order-17.json`.
    #[arg(long, value_name = "FILE")]
    into: PathBuf,
    #[command(flatten)]
    pub(crate) target: Target,
}

impl ExportStreams {
    pub(crate) async fn run(self) -> Done {
        let streams = self.streams.iter().map(|stream| format!("stream={}", encoded(stream)));
        let ends = [("position", self.position), ("before", self.before)];
        let ends = ends.into_iter().filter_map(|(name, end)| Some(format!("{name}={}", end?)));
        let all = self.all_streams.then(|| "all=true".to_owned());
        let query = streams.chain(ends).chain(all).collect::<Vec<_>>().join("&");
        let check = if self.before.is_some() { ".then_as_recorded()" } else { "" };
        export(&query, &self.into, &self.target, &format!(".when_sent_to(builder, command){check}"))
            .await
    }
}

pub(crate) async fn export_saga(
    (command, key, principal): (&str, &str, Option<&str>),
    into: &Path,
    target: &Target,
) -> Done {
    let command = encoded(command);
    let key = encoded(key);
    let principal = encoded(principal.unwrap_or_default());
    let query = format!("command={command}&key={key}&principal={principal}");
    export(&query, into, target, ".when_replayed(YourService::default).then_continues()").await
}

async fn export(query: &str, into: &Path, target: &Target, rest_of_test: &str) -> Done {
    let call = Call::get(format!("/cluster/incident?{query}"));
    let file = target.connect().await?.request(call, StatusCode::OK).await?;
    let path = into.display().to_string();
    let bytes = file.body.len();
    create(into, &file.body)
        .map_err(|error| CommandError::of(&error).within(&format!("cannot create {path}")))?;
    target.output.write(&json!({ "file": path, "bytes": bytes }), || {
        format!(
            "wrote {path} ({bytes} bytes). It has real data, and no erasure reaches this copy. In a test:\n\n    \
             catga_testkit::given().incident({path:?}){rest_of_test}"
        )
    })
}

/// Keeps an existing file, and leaves no incomplete one.
fn create(path: &Path, content: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
    file.write_all(content).inspect_err(|_| drop(fs::remove_file(path)))
}
