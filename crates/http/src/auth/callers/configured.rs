//! Applies the settings `http.tokens` and `http.api_keys` to the callers of the program.

use std::error::Error;

use catga_config::{AnySetting, ApiKeySettings, HttpSettings, TokenSettings, with_origins};

use super::{ApiKeys, Authentication, CredentialOptions, check_given_prefixes};

/// Overrides or adds the tokens and API keys in `callers`. Returns errors for incomplete or ambiguous settings.
pub(crate) fn configure(callers: &mut Vec<Authentication>, http: &HttpSettings) -> Vec<String> {
    let applied = [
        configure_tokens(callers, &http.tokens)
            .map_err(|why| with_origins(why, &http.tokens.all())),
        configure_keys(callers, &http.api_keys)
            .map_err(|why| with_origins(why, &http.api_keys.all())),
    ];
    let mut faults: Vec<_> = applied.into_iter().filter_map(Result::err).collect();
    if faults.is_empty() {
        faults.extend(missing_prefixes(callers, http));
        faults.extend(invalid_prefixes(callers, http));
    }
    faults
}

/// A blank prefix counts too: a section with only that setting must not leave the server unauthenticated.
fn is_given(section: &[&AnySetting]) -> bool {
    section.iter().any(|setting| setting.origin().is_some())
}

/// Returns an error that names the missing prefix settings. None if none are missing, or settings cannot add them.
fn missing_prefixes(callers: &[Authentication], http: &HttpSettings) -> Option<String> {
    let without: Vec<_> = callers.iter().filter(|caller| caller.prefix.is_empty()).collect();
    let lacks_prefix = |are_keys: bool| {
        let mut options = without.iter().filter_map(|caller| caller.options.as_ref());
        options.any(|options| matches!(options, CredentialOptions::ApiKeys(_)) == are_keys)
    };
    // Advises prefixes only for configured callers, so that the program's own callers keep their ids.
    let settings = [
        (lacks_prefix(true), "`http.api_keys.prefix`, such as to `key:`", http.api_keys.all()),
        (lacks_prefix(false), "`http.tokens.prefix`, such as to `user:`", http.tokens.all()),
    ];
    let advice = settings.iter().filter(|(applies, _, section)| *applies && is_given(section));
    let advice: Vec<_> = advice.map(|(_, text, section)| with_origins(text, section)).collect();
    // One kind may stay without a prefix.
    let needed = advice.get(..without.len().checked_sub(1)?).filter(|needed| !needed.is_empty())?;
    let why = "several kinds of credentials may give the same id to different callers";
    Some(format!("{why}: set {}", needed.join(", and ")))
}

/// Validates the prefixes if a setting defines any. Each error names the origin of the setting.
fn invalid_prefixes(callers: &[Authentication], http: &HttpSettings) -> Vec<String> {
    let mut faults = Vec::new();
    if http.api_keys.prefix.is_set() || http.tokens.prefix.is_set() {
        let prefixes: Vec<_> = callers.iter().map(|caller| caller.prefix.as_str()).collect();
        check_given_prefixes(&prefixes, &mut faults);
    }
    faults
        .iter()
        .map(|fault| with_origins(fault, &[&http.tokens.prefix, &http.api_keys.prefix]))
        .collect()
}

#[cfg_attr(
    not(feature = "tokens"),
    allow(unused_variables, clippy::ptr_arg, reason = "only the feature adds callers")
)]
fn configure_tokens(
    callers: &mut Vec<Authentication>,
    settings: &TokenSettings,
) -> Result<(), Box<dyn Error>> {
    if is_given(&settings.all()) {
        #[cfg(not(feature = "tokens"))]
        return Err("`http.tokens` needs a program with the feature `tokens` of `catga`".into());
        #[cfg(feature = "tokens")]
        {
            let of_kind = |options: &CredentialOptions| match options {
                CredentialOptions::Tokens(tokens) => Some(super::Tokens::clone(tokens)),
                CredentialOptions::ApiKeys(_) => None,
            };
            let make = |own| Ok(super::Tokens::configured(own, settings)?.into());
            replace(callers, ("http.tokens", settings.prefix.get()?), of_kind, make)?;
        }
    }
    Ok(())
}

fn configure_keys(
    callers: &mut Vec<Authentication>,
    settings: &ApiKeySettings,
) -> Result<(), Box<dyn Error>> {
    let file = settings.file.get()?;
    let prefix = settings.prefix.get()?;
    if is_given(&settings.all()) {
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
    let mut own =
        all.filter_map(|(index, caller)| Some((index, of_kind(caller.options.as_ref()?)?)));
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
