//! The format of one line of an event import or an export, and the hash by which a repeated import recognizes its
//! input.
//!
//! A line is one JSON object, whose fields the documentation of `EventImport` lists. For example:
//! `{"name": "account.opened", "at": "2021-03-07T10:00:00Z", "data": {"id": "ann"}}`.

use catga_vocabulary::Timestamp;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{personal, time};

/// One event as a line. The fields have the same names as in the responses of the HTTP routes that read the history.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line {
    /// The name of the event.
    pub(super) name: String,
    /// The version of the schema in which `data` is written. `None` means the current one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<u32>,
    /// The stream that the event must belong to. An event import derives the stream from `data`, and compares the two.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stream: Option<String>,
    /// The original time of the event, as a text or a number. [`parse`](Self::parse) converts it to RFC 3339.
    pub(super) at: Value,
    /// The event itself. It is kept as raw JSON, because a `Value` cannot hold integers of 128 bits.
    pub(super) data: Box<RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) boundary: Option<LineBoundary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tenant: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) principal: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) correlation: Option<String>,
}

/// Says that a line's event is the last of its stream, or that it *begins the stream again*: it carries the whole
/// state, so the earlier events may be forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum LineBoundary {
    End,
    BeginAgain,
}

impl Line {
    /// Parses one line of an input. Returns `None` for a blank line. `zone` applies to a time that names no zone.
    pub(super) fn parse(bytes: &[u8], zone: Option<&TimeZone>) -> Result<Option<Self>, String> {
        // ASCII text in UTF-16 is valid UTF-8 too, but has NUL bytes.
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or(
            "it is not UTF-8, but perhaps UTF-16, Latin-1 or compressed; save it as UTF-8",
        )?;
        // Any line may begin with a byte-order mark, since the input may be several files joined together.
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.is_empty() {
            return Ok(None);
        }
        if !text.starts_with('{') || !text.ends_with('}') {
            return Err("each line must be one whole JSON object, as `jq -c` writes it".to_owned());
        }

        let mut line: Self = serde_json::from_str(text).map_err(|error| json_error_text(&error))?;
        line.at = line.time(zone)?.to_string().into();
        Ok(Some(line))
    }

    /// The original time of the event. `zone` applies if the time names no zone.
    pub(super) fn time(&self, zone: Option<&TimeZone>) -> Result<Timestamp, String> {
        let parsed = match &self.at {
            Value::String(text) => time::parse(text, zone),
            other => time::parse(&other.to_string(), zone),
        };
        parsed.map_err(|why| format!("the time {:.80} {why}", self.at.to_string()))
    }

    /// The hash of an input up to and including this line, given the hash `former` of the lines before it.
    ///
    /// Whitespace and the order of fields do not change the hash. The hash is stored, so its computation must never
    /// change. It leaves out personal data, which could otherwise be guessed from the hash after an erasure.
    pub(super) fn hash_after(&self, former: u64) -> Result<u64, String> {
        let mut line = serde_json::to_value(self).map_err(|error| json_error_text(&error))?;
        personal::visit_values(&mut line, &mut |person_id, value| *value = person_id.into());
        line.sort_all_objects();
        Ok(xxh3_64_with_seed(line.to_string().as_bytes(), former))
    }
}

/// The text of `error`, shortened and without its line and column. serde sees only one line at a time, so its "line 1"
/// would be mistaken for the first line of the input.
pub(super) fn json_error_text(error: &serde_json::Error) -> String {
    let place = format!(" at line {} column {}", error.line(), error.column());
    format!("{:.400}", error.to_string().trim_end_matches(&place))
}
