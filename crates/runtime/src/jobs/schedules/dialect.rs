//! Translates the cron syntax of Quartz, Spring and Hangfire into the syntax that the crate `croner` parses.
//!
//! | written | means | becomes |
//! |---|---|---|
//! | `5/15` as the minute | every 15 minutes from minute 5 | `5-59/15` |
//! | `22-2` as the hour | a range that wraps | `22-23,0-2` |
//! | `9-17/4` as the hour | three fixed times | `9,13,17` |
//! | `L-2` as the day | two days before the last of the month | `26-29`, of which [`cron`](super::cron) picks one |
//!
//! A field of an expression is a list of *items*, separated by commas. Each item is translated on its own.

/// The values that one field of an expression can have.
struct Field {
    min: u32,
    max: u32,
    /// The names of the values, from `min` on.
    names: &'static [&'static str],
}

const MINUTES_OR_SECONDS: Field = Field { min: 0, max: 59, names: &[] };
const HOURS: Field = Field { min: 0, max: 23, names: &[] };
const DAYS: Field = Field { min: 1, max: 31, names: &[] };
const MONTHS: Field = Field {
    min: 1,
    max: 12,
    names: &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"],
};
const WEEKDAYS: Field =
    Field { min: 0, max: 6, names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"] };

/// Sunday is weekday 0, and may also be written as this number.
const SUNDAY: u32 = 7;

/// An expression in the syntax of croner.
pub(super) struct Translated {
    pub(super) text: String,
    /// The `N` of a day `L-N`. `text` then has the range of all days that `L-N` can be in some month, such as `26-29`
    /// for `L-2`.
    pub(super) days_before_last: Option<i8>,
}

/// Translates the `fields` of an expression without its zone.
///
/// What this function does not understand stays as it is, so that croner accepts it or reports the error.
pub(super) fn translate(fields: &[&str]) -> Result<Translated, String> {
    let [.., day, _month, weekday] = fields else { return Ok(unchanged(fields)) };
    if !(5..=6).contains(&fields.len()) {
        return Ok(unchanged(fields));
    }

    // An expression with five fields has no seconds.
    let all_kinds = &[MINUTES_OR_SECONDS, MINUTES_OR_SECONDS, HOURS, DAYS, MONTHS, WEEKDAYS];
    let kinds = &all_kinds[6 - fields.len()..];
    let mut rewritten = Vec::new();
    for (field, kind) in fields.iter().zip(kinds) {
        let items =
            field.split(',').map(|item| kind.rewrite(item).unwrap_or_else(|| Ok(item.to_owned())));
        rewritten.push(items.collect::<Result<Vec<_>, _>>()?.join(","));
    }

    let days_before_last = days_before_last(day, weekday)?;
    if let Some(days) = days_before_last {
        // The last day of a month is between the 28th and the 31st.
        let day_index = fields.len() - 3;
        rewritten[day_index] = format!("{}-{}", (28 - days).max(1), 31 - days);
    }
    Ok(Translated { text: rewritten.join(" "), days_before_last })
}

fn unchanged(fields: &[&str]) -> Translated {
    Translated { text: fields.join(" "), days_before_last: None }
}

/// The `N` if `day` is `L-N`, or `None` if `day` has no such item. Fails for any other use of `L-`.
fn days_before_last(day: &str, weekday: &str) -> Result<Option<i8>, String> {
    let day = day.to_ascii_uppercase();
    if !day.contains("L-") {
        return Ok(None);
    }
    let is_any_weekday = matches!(weekday, "*" | "?");
    match day.strip_prefix("L-").and_then(|days| days.parse().ok()) {
        Some(days @ 0..=30) if is_any_weekday => Ok(Some(days)),
        _ => Err(format!(
            "the day `{day}` is not supported: write `L-N` alone, with N up to 30 and the weekday `*`"
        )),
    }
}

/// The step of an item, such as the `/15` of `5/15`.
#[derive(Clone, Copy)]
struct Step<'a> {
    /// The step as it is written, with its slash. It is empty if the item has no step.
    text: &'a str,
    /// The distance between two values; 1 if the item has no step.
    size: u32,
}

impl Field {
    /// Rewrites one item of this field. Returns `None` for an item that stays as it is.
    fn rewrite(&self, item: &str) -> Option<Result<String, String>> {
        let (range, step_text) = item.split_at(item.find('/').unwrap_or(item.len()));
        let size = match step_text.strip_prefix('/') {
            Some(number) => number.parse::<u16>().ok().filter(|size| *size > 0)?,
            None => 1,
        };
        let step = Step { text: step_text, size: u32::from(size) };
        match range.split_once('-') {
            Some((first, last)) => self.rewrite_range(first, last, step).map(Ok),
            None => self.rewrite_start(item, range, step),
        }
    }

    /// Rewrites an `item` that has a step from a single `start`, such as `5/15`, as a range up to the field's maximum.
    fn rewrite_start(
        &self,
        item: &str,
        start: &str,
        step: Step<'_>,
    ) -> Option<Result<String, String>> {
        let Step { text: step, size } = step;
        let first = if start.is_empty() { self.min } else { self.value(start)? };
        if step.is_empty() {
            return None;
        }
        if first == self.min {
            return Some(Ok(format!("*{step}")));
        }

        // `MON/2` reaches day 7, which is Sunday for some schedulers, and beyond the week for others.
        if self.is_weekday() && (SUNDAY - first).is_multiple_of(size) {
            return Some(Err(format!(
                "schedulers differ on whether `{item}` includes Sunday: write `{start}-SAT{step}` or \
                 `{start}-SUN{step}`"
            )));
        }
        let max = self.max;
        Some(Ok(format!("{first}-{max}{step}")))
    }

    /// Rewrites the range from `first` to `last`, which may wrap. Returns `None` if the range stays as it is.
    fn rewrite_range(&self, first: &str, last: &str, step: Step<'_>) -> Option<String> {
        // A range that ends on Sunday is left to croner, which runs it to the end of the week. So `0-SUN` is each day.
        if self.is_weekday() && (last.parse() == Ok(SUNDAY) || last.eq_ignore_ascii_case("SUN")) {
            return None;
        }
        let Step { text: step, size } = step;
        let first = self.value(first)?;
        let last = self.value(last)?;
        let max = self.max;

        // A range of times with a step becomes a list. croner treats the values of a list as fixed times, which run
        // exactly once even if daylight saving time skips or repeats them. It does not do that for a range with a step.
        if self.is_time() && size > 1 {
            let end = if first <= last { last } else { last + max + 1 };
            let times = (first..=end).step_by(size as usize);
            let times: Vec<_> = times.map(|time| (time % (max + 1)).to_string()).collect();
            return Some(times.join(","));
        }
        if first <= last {
            return Some(format!("{first}-{last}{step}"));
        }

        // A range that wraps becomes two ranges. The steps continue across the wrap, so the second range begins at
        // `wrapped`, the first value that a step reaches there. For `NOV-MAR/3`, that is February.
        let values_before_wrap = max + 1 - first;
        let wrapped = self.min + values_before_wrap.next_multiple_of(size) - values_before_wrap;
        if wrapped <= last {
            Some(format!("{first}-{max}{step},{wrapped}-{last}{step}"))
        } else {
            Some(format!("{first}-{max}{step}"))
        }
    }

    /// Reads a value of this field from its number or its name. Returns `None` for any other text, such as `*`.
    fn value(&self, text: &str) -> Option<u32> {
        // Do not parse `+1` as the number 1: a `+` before the weekday is not a plus sign. It tells croner that the day
        // of the month must match too.
        if text.starts_with('+') {
            return None;
        }
        let named =
            self.names.iter().zip(self.min..).find(|(name, _)| name.eq_ignore_ascii_case(text));
        let value = match named {
            Some((_, value)) => value,
            None => text.parse().ok()?,
        };

        if self.is_weekday() && value == SUNDAY {
            return Some(0);
        }
        (self.min..=self.max).contains(&value).then_some(value)
    }

    /// True for the fields of the seconds, the minutes and the hours.
    fn is_time(&self) -> bool {
        self.min == 0 && self.names.is_empty()
    }

    fn is_weekday(&self) -> bool {
        self.names == WEEKDAYS.names
    }
}
