//! The stored form of a [`Calendar`], and the times at which it is due.

use catga_vocabulary::{Calendar, CalendarRule, Timestamp};
use jiff::Span;
use jiff::tz::TimeZone;
use prost::{Enumeration, Message};

use crate::jobs::schedules::cron::{Cron, find_zone};

const DAY_MS: u64 = 86_400_000;

/// The mean length of a month.
const MONTH_MS: u64 = 2_629_746_000;

/// A valid [`Calendar`], without its `since`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Rule {
    #[prost(enumeration = "Unit", tag = "1")]
    unit: i32,
    #[prost(uint32, tag = "2")]
    every: u32,
    #[prost(uint64, tag = "3")]
    first_ms: u64,
    /// The IANA name of the zone, or the normalized cron expression with its zone.
    #[prost(string, tag = "4")]
    text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub(super) enum Unit {
    Cron = 0,
    Day = 1,
    Week = 2,
    Month = 3,
    Year = 4,
}

/// A [`Rule`] that is ready to compute its times.
pub(super) enum Times {
    Cron(Box<Cron>),
    Interval(Interval),
}

/// Times that are a number of days or months apart in the local time of a zone.
pub(super) struct Interval {
    first: Timestamp,
    zone: TimeZone,
    /// The distance between two times. One of these two is zero.
    days: u64,
    months: u64,
}

impl Rule {
    /// Checks `calendar`. The error says what is wrong with it.
    pub(super) fn of(calendar: &Calendar) -> Result<(Self, Times), String> {
        let every = calendar.every;
        let zone = zone_named(&calendar.zone)?;
        let zone_name = zone.iana_name().unwrap_or(&calendar.zone);
        let (unit, first) = match &calendar.rule {
            CalendarRule::Daily(first) => (Unit::Day, first),
            CalendarRule::Weekly(first) => (Unit::Week, first),
            CalendarRule::Monthly(first) => (Unit::Month, first),
            CalendarRule::Yearly(first) => (Unit::Year, first),
            CalendarRule::Cron(_) if every != 1 => {
                return Err(
                    "a cron expression has no `every`; use `Calendar::weekly` or the like".into()
                );
            }
            CalendarRule::Cron(expression) => return Self::of_cron(expression, zone_name),
        };
        if every == 0 {
            return Err("its `every` is zero".into());
        }

        let first_ms = first.as_millis();
        let rule = Self { unit: unit.into(), every, first_ms, text: zone_name.to_owned() };
        let times = rule.times()?;
        times.after(*first).ok_or("its second occurrence is after the year 9999")?;
        Ok((rule, times))
    }

    fn of_cron(expression: &str, zone: &str) -> Result<(Self, Times), String> {
        if expression.split_whitespace().last().and_then(find_zone).is_some() {
            return Err(format!("`{expression}` has a zone; pass that as the second argument"));
        }
        let cron = Cron::parse(&format!("{expression} {zone}"))
            .map_err(|why| format!("`{expression}` is invalid: {why}"))?;
        let rule = Self { text: cron.text.clone(), ..Self::default() };
        Ok((rule, Times::Cron(Box::new(cron))))
    }

    /// The first occurrence; `None` for a cron expression.
    pub(super) fn first(&self) -> Option<Timestamp> {
        (self.unit() != Unit::Cron).then(|| Timestamp::from_millis(self.first_ms))
    }

    /// Fails if this node lacks the zone, which is possible for a rule that another node has stored.
    pub(super) fn times(&self) -> Result<Times, String> {
        let every = u64::from(self.every.max(1));
        let (days, months) = match self.unit() {
            Unit::Cron => return Ok(Times::Cron(Box::new(Cron::parse(&self.text)?))),
            Unit::Day => (every, 0),
            Unit::Week => (7 * every, 0),
            Unit::Month => (0, every),
            Unit::Year => (0, 12 * every),
        };
        let first = Timestamp::from_millis(self.first_ms);
        Ok(Times::Interval(Interval { first, zone: zone_named(&self.text)?, days, months }))
    }

    /// The rule in words, such as `monthly from 2027-01-31T09:00:00 Europe/Berlin`.
    pub(super) fn describe(&self) -> String {
        let (each, units) = match self.unit() {
            Unit::Cron => return self.text.clone(),
            Unit::Day => ("daily", "days"),
            Unit::Week => ("weekly", "weeks"),
            Unit::Month => ("monthly", "months"),
            Unit::Year => ("yearly", "years"),
        };
        let every = self.every;
        let how_often = if every == 1 { each.to_owned() } else { format!("every {every} {units}") };
        let first = Timestamp::from_millis(self.first_ms);
        let local = find_zone(&self.text).zip(instant(first));
        let local = local.map(|(zone, first)| format!("{:.0}", zone.to_datetime(first)));
        format!("{how_often} from {} {}", local.unwrap_or_else(|| first.to_string()), self.text)
    }
}

impl Times {
    /// The first occurrence after `time`.
    pub(super) fn after(&self, time: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Cron(cron) => cron.after(time),
            Self::Interval(interval) => interval.after(time),
        }
    }
}

impl Interval {
    fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let Some(elapsed_ms) = time.as_millis().checked_sub(self.first.as_millis()) else {
            return Some(self.first);
        };
        let mean_ms = (self.days * DAY_MS).saturating_add(self.months.saturating_mul(MONTH_MS));
        // The lengths of months and the changes of a zone's offset never add up to two steps.
        let mut steps = (elapsed_ms / mean_ms).saturating_sub(2).max(1);
        loop {
            let next = self.nth(steps)?;
            if next > time {
                return Some(next);
            }
            steps += 1;
        }
    }

    /// Counts from the first time, and not from the one before, so that January 31 leads to March 31.
    fn nth(&self, steps: u64) -> Option<Timestamp> {
        let days = i64::try_from(self.days.checked_mul(steps)?).ok()?;
        let months = i64::try_from(self.months.checked_mul(steps)?).ok()?;
        let span = Span::new().try_days(days).ok()?.try_months(months).ok()?;
        let local = self.zone.to_datetime(instant(self.first)?).checked_add(span).ok()?;
        let time = self.zone.to_timestamp(local).ok()?;
        Some(Timestamp::from_millis(u64::try_from(time.as_millisecond()).ok()?))
    }
}

fn zone_named(name: &str) -> Result<TimeZone, String> {
    find_zone(name).ok_or_else(|| format!("`{name}` is no IANA time zone, such as Europe/Berlin"))
}

fn instant(time: Timestamp) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(i64::try_from(time.as_millis()).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time: &str) -> Timestamp {
        time.parse().expect("a time")
    }

    /// The three occurrences after the first.
    fn later(calendar: &Calendar) -> Vec<String> {
        let (rule, times) = Rule::of(calendar).expect("valid");
        let all = std::iter::successors(rule.first(), |time| times.after(*time));
        all.skip(1).take(3).map(|time| time.to_string()[..16].to_owned()).collect()
    }

    #[test]
    fn a_local_time_that_is_skipped_or_repeated_runs_once() {
        let spring = Calendar::daily(at("2027-03-27T02:30+01:00"), "Europe/Berlin");
        assert_eq!(later(&spring), ["2027-03-28T01:30", "2027-03-29T00:30", "2027-03-30T00:30"]);
        let autumn = Calendar::daily(at("2027-10-30T02:30+02:00"), "Europe/Berlin");
        assert_eq!(later(&autumn), ["2027-10-31T00:30", "2027-11-01T01:30", "2027-11-02T01:30"]);
    }

    #[test]
    fn a_day_that_a_month_lacks_comes_back() {
        let leap = Calendar::yearly(at("2028-02-29T09:00Z"), "UTC").every(2);
        assert_eq!(later(&leap), ["2030-02-28T09:00", "2032-02-29T09:00", "2034-02-28T09:00"]);
        // In UTC, the first occurrence is on January 30.
        let tokyo = Calendar::monthly(at("2027-01-31T00:30+09:00"), "Asia/Tokyo");
        assert_eq!(later(&tokyo), ["2027-02-27T15:30", "2027-03-30T15:30", "2027-04-29T15:30"]);
    }
}
