//! Applies the settings `http.rate` and `http.failed_authentications`.

use std::error::Error;

use catga_config::{HttpSettings, RateSettings, with_origins};
use catga_runtime::StartFault;

use super::{FAILURES, Rate, RateOptions};

impl RateOptions {
    /// # Errors
    /// When the settings are incomplete or contradict each other.
    pub(crate) fn apply(&mut self, http: &HttpSettings) -> Result<(), Box<dyn Error>> {
        self.all = rate(&http.rate, self.all)?.or(self.all);
        let failures = rate(&http.failed_authentications, self.failures.or(Some(FAILURES)))?;
        self.failures = failures.or(self.failures);
        Ok(())
    }
}

/// Returns the errors of rate settings that are invalid regardless of the program's options.
pub(crate) fn contradictions(http: &HttpSettings) -> impl Iterator<Item = StartFault> {
    [&http.rate, &http.failed_authentications].into_iter().filter_map(contradiction)
}

fn contradiction(section: &RateSettings) -> Option<StartFault> {
    (section.per_second.is_set() && section.per_minute.is_set()).then(|| StartFault::BadOption {
        option: name(section),
        value: with_origins(
            "per second and per minute",
            &[&section.per_second, &section.per_minute],
        ),
        why: "remove `per_second` or `per_minute`".to_owned(),
    })
}

fn name(section: &RateSettings) -> &'static str {
    section.burst.path().trim_end_matches(".burst")
}

/// The rate of the section; none if it has no setting. A burst alone changes `former`.
fn rate(section: &RateSettings, former: Option<Rate>) -> Result<Option<Rate>, Box<dyn Error>> {
    if let Some(fault) = contradiction(section) {
        return Err(fault.to_string().into());
    }
    let per_minute = section.per_minute.get()?.map(Rate::per_minute);
    let given = section.per_second.get()?.map(Rate::per_second).or(per_minute);
    match (given.or(former), section.burst.get()?) {
        (_, None) => Ok(given),
        (Some(rate), Some(burst)) => Ok(Some(rate.burst(burst))),
        (None, Some(_)) => {
            let why = format!("`{}` needs either `per_second` or `per_minute`", name(section));
            Err(with_origins(why, &section.all()).into())
        }
    }
}
