//! Rewrites the forms of Quartz, Spring and Hangfire that croner does not parse.

/// The values of a field.
struct Field {
    min: u32,
    max: u32,
    /// The names of the values, from `min` on.
    names: &'static [&'static str],
}

const SIXTY: Field = Field { min: 0, max: 59, names: &[] };
const HOURS: Field = Field { min: 0, max: 23, names: &[] };
const DAYS: Field = Field { min: 1, max: 31, names: &[] };
const MONTHS: Field = Field {
    min: 1,
    max: 12,
    names: &["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"],
};
const WEEKDAYS: Field =
    Field { min: 0, max: 6, names: &["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"] };

/// The other number of Sunday.
const SUNDAY: u32 = 7;

/// An expression for croner.
pub(super) struct Standard {
    pub(super) text: String,
    /// The `N` of the day `L-N`. The text then has each day that this can be.
    pub(super) days_before_last: Option<i8>,
}

/// Leaves what it does not understand as it is, so that croner reports it.
pub(super) fn standard(fields: &[&str]) -> Result<Standard, String> {
    let [.., day, _, weekday] = fields else { return Ok(unchanged(fields)) };
    if !(5..=6).contains(&fields.len()) {
        return Ok(unchanged(fields));
    }
    let kinds = &[SIXTY, SIXTY, HOURS, DAYS, MONTHS, WEEKDAYS][6 - fields.len()..];
    let mut rewritten = Vec::new();
    for (field, kind) in fields.iter().zip(kinds) {
        let items =
            field.split(',').map(|item| kind.rewrite(item).unwrap_or_else(|| Ok(item.to_owned())));
        rewritten.push(items.collect::<Result<Vec<_>, _>>()?.join(","));
    }
    let days_before_last = days_before_last(day, weekday)?;
    if let Some(days) = days_before_last {
        rewritten[fields.len() - 3] = format!("{}-{}", (28 - days).max(1), 31 - days);
    }
    Ok(Standard { text: rewritten.join(" "), days_before_last })
}

fn unchanged(fields: &[&str]) -> Standard {
    Standard { text: fields.join(" "), days_before_last: None }
}

fn days_before_last(day: &str, weekday: &str) -> Result<Option<i8>, String> {
    let day = day.to_ascii_uppercase();
    if !day.contains("L-") {
        return Ok(None);
    }
    let days = day.strip_prefix("L-").and_then(|days| days.parse().ok());
    match days.filter(|days| (0..=30).contains(days) && matches!(weekday, "*" | "?")) {
        Some(days) => Ok(Some(days)),
        None => Err(format!(
            "the day `{day}` is not supported: write `L-N` alone, with N up to 30 and the weekday `*`"
        )),
    }
}

impl Field {
    /// Rewrites a step from a start, a range that wraps, and a range of times. None for any other item.
    fn rewrite(&self, item: &str) -> Option<Result<String, String>> {
        let (range, step) = item.split_at(item.find('/').unwrap_or(item.len()));
        let by = step.get(1..).map_or(Some(1), |by| by.parse::<u16>().ok().filter(|by| *by > 0));
        let by = u32::from(by?);
        let min = self.min;
        let max = self.max;
        let Some((first, last)) = range.split_once('-') else {
            let first = if range.is_empty() { min } else { self.value(range)? };
            return (!step.is_empty()).then(|| match first {
                _ if first == min => Ok(format!("*{step}")),
                _ if self.is_weekday() && (SUNDAY - first).is_multiple_of(by) => Err(format!(
                    "schedulers differ on whether `{item}` includes Sunday: write `{range}-SAT{step}` or \
                     `{range}-SUN{step}`"
                )),
                _ => Ok(format!("{first}-{max}{step}")),
            });
        };
        // croner ends such a range with the week, so that `0-SUN` is each day.
        if self.is_weekday() && (last.parse() == Ok(SUNDAY) || last.eq_ignore_ascii_case("SUN")) {
            return None;
        }
        let first = self.value(first)?;
        let last = self.value(last)?;
        if self.is_time() && by > 1 {
            // croner takes a list as fixed times when the clocks change, but not a range with a step.
            let end = if first <= last { last } else { last + max + 1 };
            let times = (first..=end).step_by(by as usize).map(|it| (it % (max + 1)).to_string());
            return Some(Ok(times.collect::<Vec<_>>().join(",")));
        }
        if first <= last {
            return Some(Ok(format!("{first}-{last}{step}")));
        }
        let wrapped = min + (max + 1 - first).next_multiple_of(by) - (max + 1 - first);
        Some(Ok(match wrapped <= last {
            true => format!("{first}-{max}{step},{wrapped}-{last}{step}"),
            false => format!("{first}-{max}{step}"),
        }))
    }

    fn value(&self, text: &str) -> Option<u32> {
        let named =
            self.names.iter().zip(self.min..).find(|(name, _)| name.eq_ignore_ascii_case(text));
        // A `+` before the weekday is no sign: it tells croner that the day must match too.
        let number = || text.parse().ok().filter(|_| !text.starts_with('+'));
        match named.map(|(_, value)| value).or_else(number)? {
            SUNDAY if self.is_weekday() => Some(0),
            value => (self.min..=self.max).contains(&value).then_some(value),
        }
    }

    fn is_time(&self) -> bool {
        self.min == 0 && self.names.is_empty()
    }

    fn is_weekday(&self) -> bool {
        self.names == WEEKDAYS.names
    }
}
