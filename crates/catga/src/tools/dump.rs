use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use catga_engine::{Metadata, RecordedAnswer};
use catga_host::{Disk, Files};
use catga_journal::DumpedEffect;
use catga_runtime::payload_json;
use catga_vocabulary::{RecordedEvent, TraceContext};
use serde_json::{Value, json};

use crate::Error;

/// Writes all effects in the journal of the data directory `dir` to `out`, in order, as one line of JSON each.
/// Returns their number. If the journal is on servers, `dir` has only the effects up to its last checkpoint.
/// Forgotten events are left out, unless `dir` is an [archive](crate::DataDir::archive).
///
/// Payloads are decoded without their types; ids and bytes are hexadecimal. Future versions may add fields.
///
/// ```no_run
/// catga::tools::dump("data/node1", &mut std::io::stdout().lock())?;
/// # Ok::<_, catga::Error>(())
/// ```
///
/// # Errors
/// When `dir` is not a data directory, is in use or is corrupt, or `out` fails. The lines written before the error
/// are correct.
pub fn dump(dir: impl AsRef<Path>, out: &mut dyn Write) -> Result<u64, Error> {
    let files: Arc<dyn Files> = Arc::new(Disk);
    let is_archive = super::archive_in(&files, dir.as_ref()).is_some();
    let mut count = 0;
    let mut written: io::Result<()> = Ok(());
    super::read_effects(&files, dir.as_ref(), None, &mut |effect| {
        written = line(&effect, is_archive, out);
        count += 1;
        written.is_ok()
    })?;
    written?;
    out.flush()?;
    Ok(count)
}

/// The kind of an answer, and its payload.
pub(super) fn answer_json(answer: &RecordedAnswer) -> (&'static str, Value) {
    match answer {
        RecordedAnswer::None => ("none", Value::Null),
        RecordedAnswer::Reply(payload) => ("reply", payload_json(payload)),
        RecordedAnswer::Rejection(payload) => ("refusal", payload_json(payload)),
    }
}

fn line(effect: &DumpedEffect, is_archive: bool, out: &mut dyn Write) -> io::Result<()> {
    let (kind, answer) = answer_json(&effect.answer);
    let mut line = json!({
        "offset": effect.offset.0,
        "id": effect.message_id.to_string(),
        "at": effect.at.to_string(),
        "answered": kind,
        "answer": answer,
        "events": effect.events.iter().map(event).collect::<Vec<_>>(),
    });
    if is_archive {
        // After a restore, an archive may have an offset twice.
        line["incarnation"] = format!("{:x}", effect.incarnation).into();
    }
    write_line(line, &effect.metadata, out)
}

/// Writes the object `line` with the fields of `metadata`.
pub(super) fn write_line(
    mut line: Value,
    metadata: &Metadata,
    out: &mut dyn Write,
) -> io::Result<()> {
    let texts = [
        ("correlation", metadata.correlation.as_deref().map(str::to_owned)),
        ("causation", metadata.causation.map(|id| id.to_string())),
        ("principal", metadata.principal.as_deref().map(str::to_owned)),
        ("tenant", metadata.tenant.as_deref().map(str::to_owned)),
        ("traceparent", metadata.trace.map(TraceContext::to_traceparent)),
    ];
    for (name, text) in texts {
        if let Some(text) = text {
            line[name] = text.into();
        }
    }
    serde_json::to_writer(&mut *out, &line)?;
    out.write_all(b"\n")
}

fn event(event: &RecordedEvent) -> Value {
    json!({
        "stream": event.meta.stream.as_str(),
        "version": event.meta.version,
        "name": &*event.name,
        "schema": event.schema,
        "tags": event.tags.iter().map(|tag| tag.as_str()).collect::<Vec<_>>(),
        "data": payload_json(&event.payload),
    })
}
