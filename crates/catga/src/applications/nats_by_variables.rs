use catga_calls::CallTransport;
use catga_host::Environment;

/// The transport of `catga call`. It is here so that the commands of a program have the features of its `catga`.
///
/// # Errors
/// When this build lacks the feature `nats`, or a variable is invalid.
#[doc(hidden)]
pub fn nats_by_variables(
    variables: &Environment,
    caller: &str,
    trusts_network: bool,
) -> Result<Box<dyn CallTransport>, crate::Error> {
    #[cfg(feature = "nats")]
    {
        let settings = catga_config::SETTINGS.nats.read(variables);
        let calls = super::NatsCalls::new(super::NatsOptions::from_settings(&settings)?, caller);
        Ok(Box::new(if trusts_network { calls.trust_network() } else { calls }))
    }
    #[cfg(not(feature = "nats"))]
    {
        _ = (variables, caller, trusts_network);
        Err(catga_vocabulary::Fault::invalid(
            "this build has no `nats`: enable that feature of `catga`",
        )
        .into())
    }
}
