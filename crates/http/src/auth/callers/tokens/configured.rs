use std::error::Error;

use catga_config::TokenSettings;

use super::Tokens;

impl Tokens {
    /// Overrides the program's token options with the settings, or builds the options from the settings alone.
    pub(in crate::auth::callers) fn configured(
        of_program: Option<Self>,
        settings: &TokenSettings,
    ) -> Result<Self, Box<dyn Error>> {
        let mut tokens = of_program.unwrap_or_else(|| Self::of("", ""));
        let rules = &mut tokens.rules;
        settings.issuer.assign(&mut rules.issuer)?;
        settings.audience.assign(&mut rules.audience)?;
        settings.audience_claim.assign(&mut rules.audience_claim)?;
        if rules.issuer.is_empty() || rules.audience.is_empty() {
            return Err("set both `http.tokens.issuer` and `http.tokens.audience`".into());
        }
        settings.tenant_claim.assign(&mut rules.tenant)?;
        rules.grants.extend(settings.grant_claims.get()?.unwrap_or_default());
        settings.issuer_ca.assign(&mut tokens.ca)?;
        match (settings.keys_url.get()?, settings.keys_file.get()?) {
            (None, None) => Ok(tokens),
            (Some(url), None) => Ok(tokens.keys_at(url)),
            (None, Some(file)) => Ok(tokens.keys_in(file)),
            _ => Err("set `http.tokens.keys_url` or `http.tokens.keys_file`, not both".into()),
        }
    }
}
