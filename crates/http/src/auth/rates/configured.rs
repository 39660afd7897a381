//! Applies the settings `http.rate` and `http.failed_authentications`.

use std::error::Error;

use catga_host::Environment;
use catga_runtime::StartFault;

use super::{FAILURES, Rate, RateOptions};
use crate::server::settings::setting_origins::with_origins;

/// A section, with its `per_second`, `per_minute` and `burst`.
struct Section {
    name: &'static str,
    paths: [&'static str; 3],
    variables: [&'static str; 3],
}

const ALL: Section = Section {
    name: "http.rate",
    paths: ["http.rate.per_second", "http.rate.per_minute", "http.rate.burst"],
    variables: [
        "CATGA__HTTP__RATE__PER_SECOND",
        "CATGA__HTTP__RATE__PER_MINUTE",
        "CATGA__HTTP__RATE__BURST",
    ],
};

const FAILED: Section = Section {
    name: "http.failed_authentications",
    paths: [
        "http.failed_authentications.per_second",
        "http.failed_authentications.per_minute",
        "http.failed_authentications.burst",
    ],
    variables: [
        "CATGA__HTTP__FAILED_AUTHENTICATIONS__PER_SECOND",
        "CATGA__HTTP__FAILED_AUTHENTICATIONS__PER_MINUTE",
        "CATGA__HTTP__FAILED_AUTHENTICATIONS__BURST",
    ],
};

impl RateOptions {
    /// # Errors
    /// When the settings are incomplete or contradict each other.
    pub(crate) fn configure(&mut self, variables: &Environment) -> Result<(), Box<dyn Error>> {
        self.all = ALL.read(variables, self.all)?.or(self.all);
        self.failures = FAILED.read(variables, self.failures.or(Some(FAILURES)))?.or(self.failures);
        Ok(())
    }
}

/// Returns the errors of rate settings that are invalid regardless of the program's options.
pub(crate) fn contradictions(variables: &Environment) -> impl Iterator<Item = StartFault> {
    [ALL, FAILED].into_iter().filter_map(|section| section.contradiction(variables))
}

impl Section {
    fn contradiction(&self, variables: &Environment) -> Option<StartFault> {
        self.variables[..2].iter().all(|name| variables.is_set(name)).then(|| {
            let value = with_origins("per second and per minute", variables, &self.paths[..2]);
            let why = "remove `per_second` or `per_minute`".to_owned();
            StartFault::BadOption { option: self.name, value, why }
        })
    }

    /// The rate of the section; none if it has no setting. A burst alone changes `former`.
    fn read(
        &self,
        variables: &Environment,
        former: Option<Rate>,
    ) -> Result<Option<Rate>, Box<dyn Error>> {
        if let Some(fault) = self.contradiction(variables) {
            return Err(fault.to_string().into());
        }
        let [per_second, per_minute, burst] =
            self.variables.map(|name| variables.parse::<u32>(name, "it must be a number"));
        let given = per_second?.map(Rate::per_second).or(per_minute?.map(Rate::per_minute));
        match (given.or(former), burst?) {
            (_, None) => Ok(given),
            (Some(rate), Some(burst)) => Ok(Some(rate.burst(burst))),
            (None, Some(_)) => {
                let why = format!("`{}` needs either `per_second` or `per_minute`", self.name);
                Err(with_origins(why, variables, &self.paths).into())
            }
        }
    }
}
