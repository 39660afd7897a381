use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::Which;
use catga_runtime::payload_json;
use catga_vocabulary::{EventFile, EventSample};

use super::{KINDS_MAX, read_events, too_many_kinds};
use crate::Error;

/// The preferred maximum size of a payload, so that the files are small.
const PAYLOAD_BYTES: usize = 4 << 10;

/// A file with one recorded event.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SampledEvent {
    /// The event's name.
    pub name: Arc<str>,
    /// The schema version of its payload.
    pub schema: u32,
    /// The file.
    pub path: PathBuf,
    /// False if the file already existed and was left unchanged.
    pub is_new: bool,
}

/// Writes one recorded event of each name and version in `dir` to a file in `into`, for the type `Golden` of
/// `catga-testkit`. Existing files are kept. `dir` and `which` are as for [`check_events`](super::check_events).
///
/// It takes the first event of at most 4 KiB, or else the smallest. The files contain real data, so look at them
/// before you share them.
///
/// ```no_run
/// for event in catga::tools::sample_events("/backups/shop", None, "tests/events")? {
///     println!("`{}` version {}: {}", event.name, event.schema, event.path.display());
/// }
/// # Ok::<_, catga::Error>(())
/// ```
///
/// # Errors
/// When `dir` is not a data or backup directory, is in use or is corrupt; or when a file cannot be written.
pub fn sample_events(
    dir: impl AsRef<Path>,
    which: Option<Which>,
    into: impl AsRef<Path>,
) -> Result<Vec<SampledEvent>, Error> {
    let mut payloads: BTreeMap<(Arc<str>, u32), Bytes> = BTreeMap::new();
    read_events(dir.as_ref(), which, &mut |event| {
        let payload =
            payloads.entry((event.name, event.schema)).or_insert_with(|| event.payload.clone());
        if payload.len() > PAYLOAD_BYTES && event.payload.len() < payload.len() {
            *payload = event.payload;
        }
        payloads.len() <= KINDS_MAX
    })?;
    if payloads.len() > KINDS_MAX {
        return Err(too_many_kinds().into());
    }
    let into = into.as_ref();
    fs::create_dir_all(into).map_err(|error| named(into, &error))?;
    let write = |((name, schema), payload): ((Arc<str>, u32), Bytes)| {
        let samples = vec![EventSample::new(&payload, payload_json(&payload))];
        let file =
            EventFile { event: name.to_string(), version: schema, unread: Vec::new(), samples };
        let path = into.join(file.file_name());
        let is_new = write_new(&path, &file).map_err(|error| named(&path, &error))?;
        Ok(SampledEvent { name, schema, path, is_new })
    };
    payloads.into_iter().map(write).collect()
}

/// Writes the file; false if it exists.
fn write_new(path: &Path, file: &EventFile<serde_json::Value>) -> io::Result<bool> {
    let text = serde_json::to_string_pretty(file)?;
    match catga_host::Disk::private_file().write(true).create_new(true).open(path) {
        Ok(mut file) => file.write_all(format!("{text}\n").as_bytes()).map(|()| true),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

fn named(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display()))
}
