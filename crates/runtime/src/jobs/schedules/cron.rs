//! Parses a cron expression with its time zone, such as `0 3 * * * Europe/Berlin`, and computes its occurrences.
//!
//! The crate `croner` does most of the work. This file adds the zone, days such as `L-2` (two days before the last of
//! the month), and a correction for times that daylight saving time skips.

use catga_vocabulary::Timestamp;
use croner::JobType;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::ZonedDateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};

use super::dialect::translate;

/// A cron expression in a time zone.
#[derive(Debug)]
pub(in crate::jobs) struct Cron {
    /// The normalized expression: single spaces, followed by the zone.
    pub(in crate::jobs) text: String,
    /// The expression without its zone, as translated for croner.
    pattern: croner::Cron,
    /// The `N` if the day is `L-N` (`N` days before the last of the month), which croner does not support. `pattern`
    /// then matches each day that `L-N` can be in some month, such as 26 to 29 for `L-2`, and [`after`](Self::after)
    /// picks the right one.
    days_before_last: Option<i8>,
    zone: TimeZone,
}

impl Cron {
    /// Parses an expression with an optional zone at its end. The error says what is wrong with it.
    pub(in crate::jobs) fn parse(text: &str) -> Result<Self, String> {
        let mut fields: Vec<_> = text.split_whitespace().collect();
        let last = fields.last().copied().unwrap_or_default();
        let zone = find_zone(last);
        if zone.is_some() {
            fields.truncate(fields.len() - 1);
        }

        let parser = CronParser::builder().seconds(Seconds::Optional).year(Year::Disallowed);
        // As in Vixie cron, a fixed time runs once if daylight saving time skips or repeats it.
        let parser = parser.fixed_time_rule(FixedTimeRule::NoWildcard).build();
        let expression = translate(&fields)?;
        let pattern = parser.parse(&expression.text).map_err(|error| {
            // If the expression is valid without its last word, that word is probably a misspelled zone.
            if let Some((last, others)) = fields.split_last()
                && last.starts_with(char::is_alphabetic)
                && translate(others).is_ok_and(|shorter| parser.parse(&shorter.text).is_ok())
            {
                format!("`{last}` is no IANA time zone, such as Europe/Berlin")
            } else {
                format!("it is not `[SECOND] MINUTE HOUR DAY MONTH WEEKDAY [ZONE]`: {error}")
            }
        })?;

        let zone = zone.unwrap_or(TimeZone::UTC);
        let text = format!("{} {}", fields.join(" "), zone.iana_name().unwrap_or(last));
        let cron = Self { text, pattern, days_before_last: expression.days_before_last, zone };
        // Rejects an expression without any occurrence, such as one for 30 February.
        cron.after(Timestamp::default()).ok_or("it is never due")?;
        Ok(cron)
    }

    /// The first occurrence after `time`.
    pub(in crate::jobs) fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let mut next = self.match_after(time)?;
        let Some(days_before_last) = self.days_before_last else { return Some(next) };

        // The pattern matches several days at the end of each month. Skip whole days until the right one is found.
        loop {
            let at = self.zoned(next)?;
            if at.days_in_month() - at.day() == days_before_last {
                return Some(next);
            }
            let end_of_day_ms = at.end_of_day().ok()?.timestamp().as_millisecond().cast_unsigned();
            next = self.match_after(next.max(Timestamp::from_millis(end_of_day_ms)))?;
        }
    }

    /// The first time after `time` that `pattern` matches.
    fn match_after(&self, time: Timestamp) -> Option<Timestamp> {
        let from = self.zoned(time)?;
        let next = self.pattern.find_next_occurrence(&from, false).ok()?.timestamp();

        // When the clocks jump forward over a fixed time, such as 2:30, that time must run at the end of the gap.
        // croner drops it if the gap ends on a day that the pattern does not match, as can happen in America/Nuuk,
        // whose clocks jump from 23:00 to 0:00. So look for such a gap before `next`.
        let changes = self.zone.following(from.timestamp()).map(|change| change.timestamp());
        let mut earlier_changes = changes.take_while(|change| *change < next);
        let gap_end = earlier_changes.find(|change| self.is_skipped_by(*change));

        let first_ms = u64::try_from(gap_end.unwrap_or(next).as_millisecond()).ok()?;
        Some(Timestamp::from_millis(first_ms))
    }

    /// True if the zone skips a fixed time of the expression when its offset changes at `change`.
    fn is_skipped_by(&self, change: jiff::Timestamp) -> bool {
        let Ok(before) = jiff::Timestamp::from_second(change.as_second() - 1) else { return false };
        let former_offset = self.zone.to_offset(before);
        let gap_seconds =
            i64::from(self.zone.to_offset(change).seconds() - former_offset.seconds());
        if gap_seconds <= 0 || self.pattern.determine_job_type() != JobType::FixedTime {
            return false;
        }

        // Would the pattern have matched within the gap if the offset had not changed?
        let unchanged = before.to_zoned_datetime(TimeZone::fixed(former_offset));
        let next = self.pattern.find_next_occurrence(&unchanged, false);
        next.is_ok_and(|next| next.timestamp().as_second() < change.as_second() + gap_seconds)
    }

    /// `time` in the zone of the expression, rounded down to a second.
    fn zoned(&self, time: Timestamp) -> Option<ZonedDateTime> {
        let second = jiff::Timestamp::from_second((time.as_millis() / 1000).cast_signed()).ok()?;
        Some(second.to_zoned_datetime(self.zone.clone()))
    }
}

/// The IANA time zone `name`. The machine's database comes first, and the bundled one serves if that lacks the zone.
pub(in crate::jobs) fn find_zone(name: &str) -> Option<TimeZone> {
    let zone = TimeZone::get(name).or_else(|_| TimeZoneDatabase::bundled().get(name));
    zone.ok().filter(|zone| !zone.is_unknown())
}

#[cfg(test)]
mod tests {
    use super::super::missed::last_between;
    use super::*;

    fn occurrences(cron: &str, from: &str, to: &str) -> Vec<String> {
        let [from, to] = [from, to].map(|time| time.parse().expect("a time"));
        let cron = Cron::parse(cron).expect("valid");
        let all = last_between(|time| cron.after(time), from, to, 3);
        all.iter().map(|time| time.to_string()[5..16].to_owned()).collect()
    }

    #[test]
    fn a_fixed_time_runs_once_when_daylight_saving_time_skips_or_repeats_it() {
        let cron = "30 2 * * * Europe/Berlin";
        let spring = occurrences(cron, "2027-03-27T12:00Z", "2027-03-29T12:00Z");
        assert_eq!(spring, ["03-28T01:00", "03-29T00:30"]);
        let autumn = occurrences(cron, "2027-10-30T12:00Z", "2027-11-01T12:00Z");
        assert_eq!(autumn, ["10-31T00:30", "11-01T01:30"]);
        assert!(occurrences(cron, "2027-10-31T01:10Z", "2027-10-31T02:00Z").is_empty());
    }

    #[test]
    fn a_long_outage_has_only_the_last_occurrences() {
        let last = occurrences("* * * * *", "1980-01-01T00:00Z", "2027-01-01T00:00:30Z");
        assert_eq!(last, ["12-31T23:58", "12-31T23:59", "01-01T00:00"]);
    }

    #[test]
    fn the_weekdays_of_croner_keep_their_meaning() {
        let january = |cron| occurrences(cron, "2027-01-01T00:00Z", "2027-02-01T00:00Z");
        assert_eq!(january("0 9 1-4 * +1-5"), ["01-01T09:00", "01-04T09:00"]);
        assert_eq!(january("0 9 * * 0-SUN"), ["01-29T09:00", "01-30T09:00", "01-31T09:00"]);
        assert_eq!(january("0 9 * * mon-sun/2"), ["01-27T09:00", "01-29T09:00", "01-31T09:00"]);
    }

    #[test]
    fn blanks_and_the_case_of_the_zone_do_not_count() {
        let cron = Cron::parse(" 0\t3  * * mon europe/berlin\r\n").expect("valid");
        assert_eq!(cron.text, "0 3 * * mon Europe/Berlin");
        assert_eq!(Cron::parse("@daily").expect("valid").text, "@daily UTC");
    }

    #[test]
    fn an_invalid_expression_says_what_is_wrong() {
        for (text, why) in [
            ("0 3 * * * Europe/Berln", "`Europe/Berln` is no IANA time zone"),
            ("0 0 30 2 *", "never due"),
            ("0 25 * * *", "MINUTE HOUR"),
            ("", "MINUTE HOUR"),
            ("0 9 * * MON/2", "write `MON-SAT/2` or `MON-SUN/2`"),
            ("0 9 L-2W * *", "write `L-N` alone"),
        ] {
            let error = Cron::parse(text).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
