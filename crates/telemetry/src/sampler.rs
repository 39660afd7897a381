use catga_host::Environment;

/// Samples traces for export. Slow and failed calls are kept separately.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Sampler {
    /// True if the sampled flag in a request's `traceparent` decides.
    pub(crate) is_parent_based: bool,
    ratio: f64,
}

impl Default for Sampler {
    fn default() -> Self {
        Self { is_parent_based: true, ratio: 1.0 }
    }
}

impl Sampler {
    /// Reads `OTEL_TRACES_SAMPLER` and its argument.
    pub(crate) fn read(variables: &Environment) -> Result<Self, String> {
        let text = |name| variables.text(name).map_err(|error| error.to_string());
        let Some(name) = text("OTEL_TRACES_SAMPLER")? else { return Ok(Self::default()) };
        let lowercase = name.to_ascii_lowercase();
        let root = lowercase.strip_prefix("parentbased_");
        let ratio = match root.unwrap_or(&lowercase) {
            "always_on" => 1.0,
            "always_off" => 0.0,
            "traceidratio" => {
                let argument = text("OTEL_TRACES_SAMPLER_ARG")?.unwrap_or_else(|| "1".to_owned());
                let ratio = argument.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                ratio.ok_or_else(|| {
                    format!("OTEL_TRACES_SAMPLER_ARG is `{argument}`: it must be from 0 to 1")
                })?
            }
            _ => {
                return Err(format!(
                    "OTEL_TRACES_SAMPLER is `{name}`: it must be always_on, always_off or \
                     traceidratio, each with or without parentbased_ before it"
                ));
            }
        };
        Ok(Self { is_parent_based: root.is_some(), ratio })
    }

    /// Decides by the last 56 bits, which are the random ones (W3C Trace Context Level 2).
    pub(crate) fn chooses(self, trace_id: u128) -> bool {
        const RANGE: u64 = 1 << 56;
        (trace_id as u64 % RANGE) < (self.ratio * RANGE as f64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(name: &str, argument: &str) -> Result<Sampler, String> {
        let variables = [("OTEL_TRACES_SAMPLER", name), ("OTEL_TRACES_SAMPLER_ARG", argument)];
        Sampler::read(&Environment::from_iter(variables))
    }

    #[test]
    fn a_sampler_chooses_its_ratio_of_the_traces() {
        let chosen = |sampler: Sampler| (0..256).filter(|id| sampler.chooses(id << 48)).count();
        assert_eq!(read("", "").map(chosen), Ok(256));
        assert_eq!(read(" Always_Off", "").map(chosen), Ok(0));
        assert_eq!(read("parentbased_traceidratio", "0.25").map(chosen), Ok(64));
        assert_eq!(read("traceidratio", "").map(|sampler| sampler.is_parent_based), Ok(false));
        assert!(read("traceidratio", "25%").is_err_and(|error| error.contains("from 0 to 1")));
        assert!(read("xray", "").is_err_and(|error| error.contains("`xray`")));
    }
}
