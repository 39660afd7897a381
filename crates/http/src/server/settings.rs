//! Checks the settings of `http`.

pub(crate) mod setting_origins;

use catga_host::Environment;
use catga_runtime::StartFault;

use self::setting_origins::with_origins;
use crate::auth::rates;
use crate::server::from_env;
use crate::{AdminTokenError, ServeError};

/// The errors in the settings of a server that do not depend on its routes.
#[doc(hidden)]
pub fn setting_faults(variables: &Environment) -> Vec<StartFault> {
    let read = [
        ("http.admin_token", from_env::admin_token(variables).err()),
        ("http.cors_origins", from_env::cors_origins(variables).err()),
        ("http.trusted_proxies", from_env::trusted_proxies(variables).err()),
        ("http.idle_timeout", from_env::idle_timeout(variables).err()),
    ];
    let invalid = read.into_iter().filter_map(|(option, error)| {
        let (value, why) = match error? {
            ServeError::Environment { value, expected, .. } if !value.is_empty() => {
                (format!("`{value}`"), expected.to_owned())
            }
            ServeError::AdminToken(error @ AdminTokenError::TooShort(_)) => {
                ("shorter than the minimum length".to_owned(), error.to_string())
            }
            error => ("this value".to_owned(), error.to_string()),
        };
        let value = with_origins(value, variables, &[option]);
        Some(StartFault::BadOption { option, value, why })
    });
    invalid.chain(rates::contradictions(variables)).collect()
}
