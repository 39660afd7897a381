use std::error::Error;

use catga_host::Environment;

use super::Tokens;
use crate::auth::callers::configured::of_tokens::{
    AUDIENCE, AUDIENCE_CLAIM, GRANTS, ISSUER, ISSUER_CA, KEYS_FILE, KEYS_URL, TENANT,
};

impl Tokens {
    /// Overrides the program's token options with the settings, or builds the options from the settings alone.
    pub(in crate::auth::callers) fn configured(
        of_program: Option<Self>,
        variables: &Environment,
    ) -> Result<Self, Box<dyn Error>> {
        let mut tokens = of_program.unwrap_or_else(|| Self::of("", ""));
        let rules = &mut tokens.rules;
        for (name, value) in [
            (ISSUER, &mut rules.issuer),
            (AUDIENCE, &mut rules.audience),
            (AUDIENCE_CLAIM, &mut rules.audience_claim),
        ] {
            if let Some(given) = variables.text(name)? {
                *value = given;
            }
        }
        if rules.issuer.is_empty() || rules.audience.is_empty() {
            return Err("set both `http.tokens.issuer` and `http.tokens.audience`".into());
        }
        rules.tenant = variables.text(TENANT)?.or(rules.tenant.take());
        rules.grants.extend(variables.list(GRANTS)?);
        tokens.ca = variables.path(ISSUER_CA)?.or(tokens.ca);
        match (variables.text(KEYS_URL)?, variables.path(KEYS_FILE)?) {
            (None, None) => Ok(tokens),
            (Some(url), None) => Ok(tokens.keys_at(url)),
            (None, Some(file)) => Ok(tokens.keys_in(file)),
            _ => Err("set `http.tokens.keys_url` or `http.tokens.keys_file`, not both".into()),
        }
    }
}
