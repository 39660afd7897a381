//! Applies the settings `http.tokens` and `http.api_keys` to the callers of the program.

use std::error::Error;

use catga_host::Environment;

use super::{ApiKeys, Authentication, CredentialOptions, check_given_prefixes};
use crate::server::settings::setting_origins::with_origins;

/// The variables of the settings `http.tokens`.
pub(super) mod of_tokens {
    pub(crate) const ISSUER: &str = "CATGA__HTTP__TOKENS__ISSUER";
    pub(crate) const AUDIENCE: &str = "CATGA__HTTP__TOKENS__AUDIENCE";
    pub(crate) const AUDIENCE_CLAIM: &str = "CATGA__HTTP__TOKENS__AUDIENCE_CLAIM";
    pub(crate) const KEYS_URL: &str = "CATGA__HTTP__TOKENS__KEYS_URL";
    pub(crate) const KEYS_FILE: &str = "CATGA__HTTP__TOKENS__KEYS_FILE";
    pub(crate) const ISSUER_CA: &str = "CATGA__HTTP__TOKENS__ISSUER_CA";
    pub(crate) const TENANT: &str = "CATGA__HTTP__TOKENS__TENANT_CLAIM";
    pub(crate) const GRANTS: &str = "CATGA__HTTP__TOKENS__GRANT_CLAIMS";
    pub(crate) const PREFIX: &str = "CATGA__HTTP__TOKENS__PREFIX";
    pub(super) const ALL: [&str; 9] =
        [ISSUER, AUDIENCE, AUDIENCE_CLAIM, KEYS_URL, KEYS_FILE, ISSUER_CA, TENANT, GRANTS, PREFIX];
    pub(super) const PATHS: [&str; 9] = [
        "http.tokens.issuer",
        "http.tokens.audience",
        "http.tokens.audience_claim",
        "http.tokens.keys_url",
        "http.tokens.keys_file",
        "http.tokens.issuer_ca",
        "http.tokens.tenant_claim",
        "http.tokens.grant_claims",
        "http.tokens.prefix",
    ];
}

const KEYS_FILE: &str = "CATGA__HTTP__API_KEYS__FILE";
const KEYS_PREFIX: &str = "CATGA__HTTP__API_KEYS__PREFIX";
const KEYS_PATHS: [&str; 2] = ["http.api_keys.file", "http.api_keys.prefix"];

/// Overrides or adds the tokens and API keys in `callers`. Returns errors for incomplete or ambiguous settings.
pub(crate) fn configure(callers: &mut Vec<Authentication>, variables: &Environment) -> Vec<String> {
    let applied = [
        (configure_tokens(callers, variables), &of_tokens::PATHS[..]),
        (configure_keys(callers, variables), &KEYS_PATHS[..]),
    ];
    let fault =
        |(result, paths): (Result<_, _>, _)| Some(with_origins(result.err()?, variables, paths));
    let mut faults: Vec<_> = applied.into_iter().filter_map(fault).collect();
    if faults.is_empty() {
        faults.extend(missing_prefixes(callers, variables));
        faults.extend(invalid_prefixes(callers, variables));
    }
    faults
}

/// Returns an error that names the missing prefix settings. None if none are missing, or settings cannot add them.
fn missing_prefixes(callers: &[Authentication], variables: &Environment) -> Option<String> {
    let sets_keys = variables.contains(KEYS_FILE) || variables.contains(KEYS_PREFIX);
    let sets_tokens = of_tokens::ALL.iter().any(|name| variables.contains(name));
    let without: Vec<_> = callers.iter().filter(|caller| caller.prefix.is_empty()).collect();
    let has = |are_keys: bool| {
        let mut options = without.iter().filter_map(|caller| caller.options.as_ref());
        options.any(|options| matches!(options, CredentialOptions::ApiKeys(_)) == are_keys)
    };
    // Advises prefixes only for configured callers, so that the program's own callers keep their ids.
    let settings = [
        (sets_keys && has(true), "`http.api_keys.prefix`, such as to `key:`", &KEYS_PATHS[..]),
        (
            sets_tokens && has(false),
            "`http.tokens.prefix`, such as to `user:`",
            &of_tokens::PATHS[..],
        ),
    ];
    let advice = settings.iter().filter(|(applies, ..)| *applies);
    let advice: Vec<_> =
        advice.map(|(_, text, paths)| with_origins(text, variables, paths)).collect();
    let needed = advice.get(..without.len().checked_sub(1)?).filter(|it| !it.is_empty())?;
    let why = "several kinds of credentials may give the same id to different callers";
    Some(format!("{why}: set {}", needed.join(", and ")))
}

/// Validates the prefixes if a setting defines any. Each error names the origin of the setting.
fn invalid_prefixes(callers: &[Authentication], variables: &Environment) -> Vec<String> {
    let mut faults = Vec::new();
    if variables.is_set(KEYS_PREFIX) || variables.is_set(of_tokens::PREFIX) {
        let prefixes: Vec<_> = callers.iter().map(|caller| caller.prefix.as_str()).collect();
        check_given_prefixes(&prefixes, &mut faults);
    }
    let paths = ["http.tokens.prefix", "http.api_keys.prefix"];
    faults.iter().map(|fault| with_origins(fault, variables, &paths)).collect()
}

#[cfg_attr(
    not(feature = "tokens"),
    allow(unused_variables, clippy::ptr_arg, reason = "only the feature adds callers")
)]
fn configure_tokens(
    callers: &mut Vec<Authentication>,
    variables: &Environment,
) -> Result<(), Box<dyn Error>> {
    // A blank prefix counts too: a section with only that setting must not leave the server unauthenticated.
    if of_tokens::ALL.iter().any(|name| variables.contains(name)) {
        #[cfg(not(feature = "tokens"))]
        return Err("`http.tokens` needs a program with the feature `tokens` of `catga`".into());
        #[cfg(feature = "tokens")]
        {
            let of_kind = |options: &CredentialOptions| match options {
                CredentialOptions::Tokens(tokens) => Some(super::Tokens::clone(tokens)),
                CredentialOptions::ApiKeys(_) => None,
            };
            let make = |own| Ok(super::Tokens::configured(own, variables)?.into());
            replace(callers, ("http.tokens", variables.text(of_tokens::PREFIX)?), of_kind, make)?;
        }
    }
    Ok(())
}

fn configure_keys(
    callers: &mut Vec<Authentication>,
    variables: &Environment,
) -> Result<(), Box<dyn Error>> {
    let (file, prefix) = (variables.path(KEYS_FILE)?, variables.text(KEYS_PREFIX)?);
    if file.is_some() || variables.contains(KEYS_PREFIX) {
        let of_kind = |options: &CredentialOptions| match options {
            CredentialOptions::ApiKeys(keys) => Some(keys.clone()),
            #[cfg(feature = "tokens")]
            CredentialOptions::Tokens(_) => None,
        };
        let make = |own: Option<ApiKeys>| {
            let keys = file.map(ApiKeys::in_file).transpose()?.or(own);
            Ok(keys.ok_or("`http.api_keys.prefix` needs `http.api_keys.file`")?.into())
        };
        replace(callers, ("http.api_keys", prefix), of_kind, make)?;
    }
    Ok(())
}

/// Replaces the only caller that matches `of_kind` with the result of `make`, or adds a caller if none matches.
fn replace<T>(
    callers: &mut Vec<Authentication>,
    (section, prefix): (&str, Option<String>),
    of_kind: impl Fn(&CredentialOptions) -> Option<T>,
    make: impl FnOnce(Option<T>) -> Result<Authentication, Box<dyn Error>>,
) -> Result<(), Box<dyn Error>> {
    let all = callers.iter().enumerate();
    let mut own = all.filter_map(|(index, it)| Some((index, of_kind(it.options.as_ref()?)?)));
    match (own.next(), own.next()) {
        (None, _) => callers.push(make(None)?.prefix(prefix.unwrap_or_default())),
        (Some((index, options)), None) => {
            let prefix = prefix.unwrap_or_else(|| callers[index].prefix.clone());
            callers[index] = make(Some(options))?.prefix(prefix);
        }
        (Some(_), Some(_)) => {
            let why = "the program has several callers of this kind; remove these settings";
            return Err(format!("`{section}` is ambiguous: {why}").into());
        }
    }
    Ok(())
}
