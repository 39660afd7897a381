//! Parses the time of an imported event, as databases, spreadsheets and people write it.
//!
//! It accepts RFC 3339, seconds or milliseconds since 1970, common dates such as `7.3.2021 10:00 Europe/Berlin`, and
//! RFC 2822. It refuses an ambiguous time: it guesses neither a zone nor the order of day and month.

use jiff::Timestamp;
use jiff::civil::{DateTime, Time};
use jiff::fmt::rfc2822;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;

/// The accepted formats of a date. `03/07/2021` is not among them, since it may mean March or July.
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

/// The accepted formats of a time of day. The first format that matches wins, so the longer ones come first.
const TIMES: &[&str] = &["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

const NO_ZONE: &str = "has no zone; name one with `--zone UTC` or `.zone(\"UTC\")`";
const UNCLEAR_ZONE: &str = "has an unclear zone; use UTC, +01:00 or Europe/Berlin";
const UNCLEAR: &str = "is invalid or ambiguous; write it like 2021-03-07T10:00:00Z";

/// Parses `text` as a time. `default_zone` applies if the text names no zone.
///
/// An error is the second half of a sentence. The caller puts the time in front, as in "the time 2021-03-07 has no
/// zone…".
pub(super) fn parse(
    text: &str,
    default_zone: Option<&TimeZone>,
) -> Result<catga_vocabulary::Timestamp, &'static str> {
    let text = text.trim();
    let time = if let Ok(with_offset) = text.parse::<Timestamp>() {
        with_offset
    } else if let Some(since_epoch) = parse_since_epoch(text) {
        since_epoch
    } else if let Some((local, zone_name)) = parse_local(text) {
        in_zone(local, zone_name, default_zone)?
    } else {
        parse_rfc2822(text)?
    };
    let millis = time.as_millisecond().try_into().map_err(|_| "is before 1970")?;
    Ok(catga_vocabulary::Timestamp::from_millis(millis))
}

/// Parses the name of a zone: UTC, an offset such as `+01:00`, or a name such as `Europe/Berlin`. Returns `None` for an
/// abbreviation such as CST, which has several meanings.
pub(super) fn parse_zone(name: &str) -> Option<TimeZone> {
    if ["UTC", "UT", "GMT", "Z"].iter().any(|utc| name.eq_ignore_ascii_case(utc)) {
        return Some(TimeZone::UTC);
    }
    let is_unambiguous = name.starts_with(['+', '-']) || name.contains('/');
    if !is_unambiguous {
        return None;
    }
    DateTimeParser::new().parse_time_zone(name).ok()
}

/// Parses a number of seconds (9 or 10 digits) or milliseconds (13 digits) since 1970. A number of another length is
/// refused, since it may be a date such as 20210307.
fn parse_since_epoch(text: &str) -> Option<Timestamp> {
    let millis = match text.parse::<f64>().ok()? {
        seconds @ 1e8..1e10 => seconds * 1e3,
        millis @ 1e12..1e13 => millis,
        _ => return None,
    };
    Timestamp::from_millisecond(millis.round() as i64).ok()
}

/// Parses the date and the time of day with which `text` begins. A date alone means midnight. Also returns the rest of
/// the text, which is empty or should name a zone.
fn parse_local(text: &str) -> Option<(DateTime, &str)> {
    let (date, rest) = DATES.iter().find_map(|format| {
        let (parsed, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
        // A year must have four digits. In `07.03.21`, each number could be the year.
        let date = parsed.to_date().ok().filter(|date| date.year() >= 1000)?;
        Some((date, text.get(length..)?))
    })?;
    if rest.is_empty() {
        return Some((date.to_datetime(Time::MIN), rest));
    }

    let rest = rest.strip_prefix(['T', 't', ' ', ','])?.trim_start();
    TIMES.iter().find_map(|format| {
        let (parsed, length) = BrokenDownTime::parse_prefix(format, rest).ok()?;
        let zone_name = rest.get(length..)?;
        // In `10:00 America/Lima`, a format with `%p` takes the `Am` of the zone for "AM". Reject that match, so that a
        // later format is tried.
        if zone_name.starts_with("erica") {
            return None;
        }
        Some((date.to_datetime(parsed.to_time().ok()?), zone_name.trim_start()))
    })
}

/// Places the time `local` in the zone `zone_name`, or in `default_zone` if that name is empty. Fails for a time that a
/// change to or from daylight saving time has skipped or repeated.
fn in_zone(
    local: DateTime,
    zone_name: &str,
    default_zone: Option<&TimeZone>,
) -> Result<Timestamp, &'static str> {
    let zone = match zone_name {
        "" => default_zone.cloned().ok_or(NO_ZONE)?,
        name => parse_zone(name).ok_or(UNCLEAR_ZONE)?,
    };
    let time = zone.to_ambiguous_timestamp(local).unambiguous();
    time.map_err(|_| "is repeated or skipped in its zone; add its offset, such as +02:00")
}

/// Parses a time as emails write it, such as `Sun, 7 Mar 2021 10:00:00 +0100`.
fn parse_rfc2822(text: &str) -> Result<Timestamp, &'static str> {
    let time = rfc2822::DateTimeParser::new().parse_timestamp(text).map_err(|_| UNCLEAR)?;

    // RFC 2822 reads an unknown abbreviation, such as CET, as UTC. So the zone, which is the last word before an
    // optional comment in parentheses, is checked separately.
    let before_comment = text.split('(').next().unwrap_or(text);
    let zone_name = before_comment.split_whitespace().next_back();
    zone_name.and_then(parse_zone).ok_or(UNCLEAR_ZONE)?;
    Ok(time)
}
