use std::error::Error;

use catga_config::TokenSettings;

use super::Tokens;
use super::claims::items;

impl Tokens {
    /// Overrides the program's token options with the settings, or builds the options from the settings alone.
    pub(in crate::auth::callers) fn configured(
        of_program: Option<Self>,
        settings: &TokenSettings,
    ) -> Result<Self, Box<dyn Error>> {
        let mut tokens = of_program.unwrap_or_else(|| Self::of("", ""));
        let rules = &mut tokens.rules;
        settings.issuer.assign(&mut rules.issuers.0)?;
        settings.audience.assign(&mut rules.audiences)?;
        settings.audience_claim.assign(&mut rules.audience_claims)?;
        settings.id_claim.assign(&mut rules.id_claims)?;
        if !rules.is_complete() {
            return Err("set both `http.tokens.issuer` and `http.tokens.audience`".into());
        }
        settings.tenant_claim.assign(&mut rules.tenant)?;
        settings.only_grant_claims.assign(&mut rules.grants)?;
        let required = required_claims(&settings.required_claims.get()?.unwrap_or_default())?;
        // A setting replaces the program's values only for the claims that it names.
        rules.required.retain(|(claim, _)| !required.iter().any(|(other, _)| other == claim));
        rules.required.extend(required);
        settings.types.assign(&mut tokens.types)?;
        settings.issuer_ca.assign(&mut tokens.ca)?;
        settings.allow_plain_http.assign(&mut tokens.allows_plain_http)?;
        settings.proof_checked_by_gateway.assign(&mut tokens.is_proof_checked)?;
        match (settings.keys_url.get()?, settings.keys_file.get()?) {
            (None, None) => Ok(tokens),
            (Some(url), None) => Ok(tokens.keys_at(url)),
            (None, Some(file)) => Ok(tokens.keys_in(file)),
            _ => Err("set `http.tokens.keys_url` or `http.tokens.keys_file`, not both".into()),
        }
    }
}

fn required_claims(list: &str) -> Result<Vec<(String, String)>, String> {
    let read = |item: &str| match item
        .split_once('=')
        .map(|(claim, value)| (claim.trim(), value.trim()))
    {
        Some(("", _) | (_, "")) | None => Err(format!(
            "`http.tokens.required_claims` has `{item}`: write each item as CLAIM=VALUE"
        )),
        Some((claim, value)) => Ok((claim.to_owned(), value.to_owned())),
    };
    items(list).map(read).collect()
}
