//! The format of one line.

use catga_core::Timestamp;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{personal, time};

/// One event. Its fields have the names that the routes of the history give them.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Line {
    pub(super) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) stream: Option<String>,
    /// In any spelling; [`parse`](Self::parse) makes it RFC 3339.
    pub(super) at: Value,
    /// Not a `Value`, which has no integers of 128 bits.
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

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum LineBoundary {
    End,
    BeginAgain,
}

impl Line {
    /// Returns none for a blank line. `zone` is that of a time without one.
    pub(super) fn parse(bytes: &[u8], zone: Option<&TimeZone>) -> Result<Option<Self>, String> {
        let text = str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
        let text = text.ok_or(
            "it is not UTF-8, but perhaps UTF-16, Latin-1 or compressed; save it as UTF-8",
        )?;
        // Joined files have a byte-order mark in a later line.
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.is_empty() {
            return Ok(None);
        }
        if !text.starts_with('{') || !text.ends_with('}') {
            return Err("each line must be one whole JSON object, as `jq -c` writes it".to_owned());
        }
        let mut line: Self = serde_json::from_str(text).map_err(|error| reason(&error))?;
        line.at = line.time(zone)?.to_string().into();
        Ok(Some(line))
    }

    pub(super) fn time(&self, zone: Option<&TimeZone>) -> Result<Timestamp, String> {
        let read = match &self.at {
            Value::String(text) => time::parse(text, zone),
            other => time::parse(&other.to_string(), zone),
        };
        read.map_err(|why| format!("the time {:.80} {why}", self.at.to_string()))
    }

    /// The hash of an input up to this line, whatever its blanks and its order of fields. It is stored, so it must
    /// never change. It lacks personal data, which could otherwise be guessed from it after an erasure.
    pub(super) fn hash_after(&self, former: u64) -> Result<u64, String> {
        let mut line = serde_json::to_value(self).map_err(|error| reason(&error))?;
        personal::visit(&mut line, &mut |person, value| *value = person.into());
        line.sort_all_objects();
        Ok(xxh3_64_with_seed(line.to_string().as_bytes(), former))
    }
}

/// The error without its place, whose "line 1" is not that of the input.
pub(super) fn reason(error: &serde_json::Error) -> String {
    let place = format!(" at line {} column {}", error.line(), error.column());
    format!("{:.400}", error.to_string().trim_end_matches(&place))
}
