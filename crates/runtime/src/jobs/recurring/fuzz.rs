//! Fuzzes the check of calendars, and the search for their occurrences.

use catga_fuzz::Choices;
use catga_vocabulary::{Calendar, Timestamp};

use super::rule::Rule;

const ZONES: [&str; 5] =
    ["UTC", "Europe/Berlin", "australia/lord_howe", "Pacific/Apia", "America/Santiago"];

#[test]
fn an_accepted_calendar_has_the_same_occurrences_from_wherever_they_are_searched() {
    catga_fuzz::target!(1_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let known = ZONES.get(choices.below(6));
        let zone = known.map_or_else(|| choices.text(8), |zone| (*zone).to_owned());
        let first_max = if choices.flip() { u64::MAX } else { 4_000_000_000_000 };
        let first = Timestamp::from_millis(choices.number() % first_max);
        let calendar = match choices.below(5) {
            0 => Calendar::daily(first, zone),
            1 => Calendar::weekly(first, zone),
            2 => Calendar::monthly(first, zone),
            3 => Calendar::yearly(first, zone),
            _ => Calendar::cron(choices.text(16), zone),
        };
        let every = if choices.flip() { choices.number() as u32 } else { 1 };
        let Ok((rule, times)) = Rule::of(&calendar.every(every)) else { return };
        let stored = rule.times().expect("a stored rule is valid");
        assert!(!rule.describe().is_empty());

        let now = Timestamp::from_millis(choices.number() % 4_000_000_000_000);
        let Some(next) = times.after(now) else { return };
        assert!(next > now);
        let between = now.as_millis() + choices.number() % (next.as_millis() - now.as_millis());
        assert_eq!(stored.after(Timestamp::from_millis(between)), Some(next));
    });
}
