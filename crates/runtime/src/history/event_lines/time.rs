//! Reads a time as databases, spreadsheets and people write it. It guesses neither a zone nor the order of day and month.

use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::fmt::rfc2822;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;

const DATES: &[&str] = &[
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d.%m.%Y",
    "%d %B %Y",
    "%d %b %Y",
    "%d-%b-%Y",
    "%B %d, %Y",
    "%b %d, %Y",
];
const TIMES: &[&str] = &["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

const NO_ZONE: &str = "has no zone; name one with `--zone UTC` or `.zone(\"UTC\")`";
const UNCLEAR_ZONE: &str = "has an unclear zone; use UTC, +01:00 or Europe/Berlin";
const UNCLEAR: &str = "is invalid or ambiguous; write it like 2021-03-07T10:00:00Z";

/// The error continues a sentence about the time. `default` is the zone of a time without one.
pub(super) fn parse(
    text: &str,
    default: Option<&TimeZone>,
) -> Result<catga_core::Timestamp, &'static str> {
    let text = text.trim();
    let time = if let Some(time) = text.parse().ok().or_else(|| since_epoch(text)) {
        time
    } else if let Some((local, name)) = local(text) {
        let zone = match name {
            "" => default.cloned().ok_or(NO_ZONE)?,
            name => zone(name).ok_or(UNCLEAR_ZONE)?,
        };
        let time = zone.to_ambiguous_timestamp(local).unambiguous();
        time.map_err(|_| "is repeated or skipped in its zone; add its offset, such as +02:00")?
    } else {
        let time = rfc2822::DateTimeParser::new().parse_timestamp(text).map_err(|_| UNCLEAR)?;
        // That standard reads an unknown abbreviation, such as CET, as UTC.
        let before_comment = text.split('(').next().unwrap_or(text);
        before_comment.split_whitespace().next_back().and_then(zone).ok_or(UNCLEAR_ZONE)?;
        time
    };
    let millis = time.as_millisecond().try_into().map_err(|_| "is before 1970")?;
    Ok(catga_core::Timestamp::from_millis(millis))
}

/// None for an abbreviation such as CST, which has several meanings.
pub(super) fn zone(name: &str) -> Option<TimeZone> {
    if ["UTC", "UT", "GMT", "Z"].iter().any(|utc| name.eq_ignore_ascii_case(utc)) {
        return Some(TimeZone::UTC);
    }
    let is_clear = name.starts_with(['+', '-']) || name.contains('/');
    DateTimeParser::new().parse_time_zone(name).ok().filter(|_| is_clear)
}

/// Seconds or milliseconds. A number of another length may be a date, such as 20210307.
fn since_epoch(text: &str) -> Option<Timestamp> {
    let millis = match text.parse::<f64>().ok()? {
        seconds @ 1e8..1e10 => seconds * 1e3,
        millis @ 1e12..1e13 => millis,
        _ => return None,
    };
    Timestamp::from_millisecond(millis.round() as i64).ok()
}

/// The date and the time with which `text` begins, and the rest.
fn local(text: &str) -> Option<(DateTime, &str)> {
    let (date, rest) = DATES.iter().find_map(|format| {
        let (read, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
        // A short year may be a day or a month.
        Some((read.to_date().ok().filter(|date| date.year() >= 1000)?, text.get(length..)?))
    })?;
    if rest.is_empty() {
        return Some((date.to_datetime(Time::MIN), rest));
    }
    let rest = rest.strip_prefix(['T', 't', ' ', ','])?.trim_start();
    TIMES.iter().find_map(|format| {
        let (read, length) = BrokenDownTime::parse_prefix(format, rest).ok()?;
        // The `Am` of `America/Lima` is no time of day.
        let zone = rest.get(length..).filter(|it| !it.starts_with("erica"))?;
        Some((date.to_datetime(read.to_time().ok()?), zone.trim_start()))
    })
}
