//! Reads a time as operators type it. The zone of the machine is never assumed: it is rarely that of the operator.

#[cfg(test)]
mod fuzz;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

const FORMS: &str = "write it like 2027-03-01T14:30:00Z, '2027-03-01 14:30 UTC', '2027-03-01 14:30 +02:00', \
                     '2027-03-01 14:30 Europe/Berlin' or '10m ago'";

/// The parser of an argument.
pub(crate) fn moment(text: &str) -> Result<catga::Timestamp, String> {
    let millis = u64::try_from(parse(text, Timestamp::now())?.as_millisecond());
    millis.map(catga::Timestamp::from_millis).map_err(|_| "it is before 1970".to_owned())
}

fn parse(text: &str, now: Timestamp) -> Result<Timestamp, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if text.eq_ignore_ascii_case("now") {
        return Ok(now);
    }
    if let Ok(time) = text.parse() {
        return Ok(time);
    }
    if text.parse::<DateTime>().is_ok() {
        return Err(format!("it needs a time zone: {FORMS}"));
    }
    let invalid = || format!("it is not a date and a time with a zone: {FORMS}");
    let (first, last) = text.rsplit_once(' ').ok_or_else(invalid)?;
    if last.eq_ignore_ascii_case("ago") {
        let span: Span = first.parse().map_err(|_| invalid())?;
        let time = now.to_zoned_datetime(TimeZone::UTC).checked_sub(span.abs());
        return Ok(time.map_err(|_| invalid())?.timestamp());
    }
    // The next parser would ignore a second zone.
    if first.parse::<Timestamp>().is_ok() || first.contains('[') {
        return Err(format!("it has two time zones: {FORMS}"));
    }
    let local: DateTime = first.parse().map_err(|_| invalid())?;
    if last.starts_with(['+', '-']) {
        return format!("{local}{last}").parse().map_err(|_| invalid());
    }
    let zone =
        zone(last).ok_or_else(|| format!("`{last}` does not name one time zone: {FORMS}"))?;
    zone.to_ambiguous_timestamp(local).unambiguous().map_err(|_| {
        format!("the clocks of {last} repeat or skip that time: give its offset, such as +02:00")
    })
}

/// An abbreviation such as CST or IST has several meanings.
fn zone(name: &str) -> Option<TimeZone> {
    if ["UTC", "GMT", "Z"].iter().any(|utc| name.eq_ignore_ascii_case(utc)) {
        return Some(TimeZone::UTC);
    }
    if name.contains('/') { TimeZone::get(name).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_their_own_zone() {
        let now = "2027-03-02T14:30:00Z".parse().expect("a time");
        for text in [
            "2027-03-01T14:30:00.000Z",
            "2027-03-01t14:30z",
            " 2027-03-01  14:30 utc\n",
            "2027-03-01 16:30+02",
            "2027-03-01 09:30:00 -0500",
            "2027-03-01 15:30 Europe/Berlin",
            "23h 60m ago",
            "1 day ago",
        ] {
            let time = parse(text, now).map(|time| time.to_string());
            assert_eq!(time.as_deref(), Ok("2027-03-01T14:30:00Z"), "{text}");
        }
    }

    #[test]
    fn unclear_times_are_rejected() {
        for (text, why) in [
            ("2027-03-01 14:30", "needs a time zone"),
            ("2027-03-01", "needs a time zone"),
            ("2027-03-01 14:30 EST", "one time zone"),
            ("2027-03-01 14:30+02:00 UTC", "two time zones"),
            ("2027-10-31 02:30 Europe/Berlin", "repeat or skip"),
            ("03/01/2027 14:30 UTC", "not a date"),
            ("1430", "not a date"),
            ("1969-01-01 UTC", "before 1970"),
        ] {
            assert!(
                moment(text).is_err_and(|error| error.contains(why)),
                "{text}: {:?}",
                moment(text)
            );
        }
    }
}
