use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use catga_vocabulary::{EventFile, EventSample};
use serde_json::Value as Json;

use crate::value::Value;

/// A file with the samples of one event and version.
#[derive(Clone, Debug)]
pub(super) struct StoredEvents {
    pub(super) path: PathBuf,
    pub(super) file: EventFile<Json>,
    pub(super) payloads: Vec<Vec<u8>>,
}

/// Reads all JSON files in `dir`, sorted by name. An unusable file yields an error.
pub(super) fn read_all(dir: &Path) -> Vec<Result<StoredEvents, String>> {
    let names = match fs::read_dir(dir) {
        Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>(),
        // The first run creates it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    };
    let mut paths = match names {
        Ok(paths) => paths,
        Err(error) => return vec![Err(format!("cannot list the directory: {error}"))],
    };
    // Skips editor backups and READMEs.
    paths.retain(|path| path.extension().is_some_and(|end| end.eq_ignore_ascii_case("json")));
    paths.sort();
    paths.into_iter().map(read).collect()
}

fn read(path: PathBuf) -> Result<StoredEvents, String> {
    let unusable = |why: String| {
        format!("{} is no file of events: {why}. Restore it from your repository", path.display())
    };
    let bytes = fs::read(&path).map_err(|error| unusable(error.to_string()))?;
    let text = catga_host::decode_text(&bytes).map_err(|error| unusable(error.to_string()))?;
    let file: EventFile<Json> =
        serde_json::from_str(&text).map_err(|error| unusable(error.to_string()))?;
    let payloads = file.samples.iter().map(EventSample::payload).collect::<Option<Vec<_>>>();
    let payloads = payloads.filter(|payloads| !payloads.is_empty());
    let payloads = payloads.ok_or_else(|| {
        unusable("each of its `samples` needs a `payload` of hexadecimal digits".to_owned())
    })?;
    Ok(StoredEvents { path, file, payloads })
}

/// A new file for an event.
pub(super) fn new_file(dir: &Path, event: &str, version: u32) -> StoredEvents {
    let file =
        EventFile { event: event.to_owned(), version, unread: Vec::new(), samples: Vec::new() };
    StoredEvents { path: dir.join(file.file_name()), file, payloads: Vec::new() }
}

impl StoredEvents {
    /// Adds a sample.
    pub(super) fn push(&mut self, payload: &[u8], decoded: &Value) {
        self.file.samples.push(EventSample::new(payload, to_json(decoded)));
        self.payloads.push(payload.to_vec());
    }

    /// Writes the file, and its directory if that is missing.
    pub(super) fn write(&self) -> io::Result<()> {
        if let Some(dir) = self.path.parent() {
            fs::create_dir_all(dir)?;
        }
        let text = serde_json::to_string_pretty(&self.file)?;
        fs::write(&self.path, format!("{text}\n"))
    }
}

/// Converts the value to readable JSON: ids and bytes are hexadecimal, as in a journal dump.
fn to_json(value: &Value) -> Json {
    match value {
        Value::Nothing => Json::Null,
        Value::Bool(value) => (*value).into(),
        Value::Integer(value) => match (u64::try_from(*value), i64::try_from(*value)) {
            (Ok(value), _) => value.into(),
            (_, Ok(value)) => value.into(),
            _ => value.to_string().into(),
        },
        // JSON has neither infinities nor NaN.
        Value::Float(value) => serde_json::Number::from_f64(*value)
            .map_or_else(|| value.to_string().into(), Json::Number),
        Value::Text(text) => text.clone().into(),
        Value::Bytes(bytes) => hex::encode(bytes).into(),
        Value::List(values) => values.iter().map(to_json).collect(),
        Value::Map(entries) => {
            let entry = |(key, value): &(Value, Value)| {
                let key = match to_json(key) {
                    Json::String(key) => key,
                    other => other.to_string(),
                };
                (key, to_json(value))
            };
            Json::Object(entries.iter().map(entry).collect())
        }
    }
}
