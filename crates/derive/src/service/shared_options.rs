//! Lets the methods of one subscriber share their options, so that each option is written once.

use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::{Attribute, Meta, Token};

use crate::syntax::errors::Errors;

/// The options that belong to a method.
const OWN: &[&str] = &["past_name", "or_else"];

type Options = Punctuated<Meta, Token![,]>;

/// Adds to `attribute` the options of those among `all` that have the same name.
pub(super) fn complete(attribute: &mut Attribute, all: &[Attribute], errors: &mut Errors) {
    let mut options = options_of(attribute);
    let (Some(name), Meta::List(list)) = (name_in(&options), &mut attribute.meta) else { return };
    let methods =
        all.iter().map(options_of).filter(|options| name_in(options).as_ref() == Some(&name));
    let shared: Vec<_> = methods
        .flatten()
        .filter(|option| !OWN.iter().any(|own| option.path().is_ident(own)))
        .collect();
    let is_same_option = |one: &Meta, other: &Meta| text(one.path()) == text(other.path());
    for own in &options {
        let first = shared.iter().find(|option| is_same_option(option, own)).map(text);
        if let Some(first) = first.filter(|first| *first != text(own)) {
            let why = "the methods with one name are one subscriber, and share their options";
            errors.on(own, format!("this subscriber has `{first}` already: {why}"));
        }
    }
    for option in shared {
        if !options.iter().any(|own| is_same_option(own, &option)) {
            options.push(option);
        }
    }
    list.tokens = options.to_token_stream();
}

/// Empty if they are malformed, which the reader of the settings reports.
fn options_of(attribute: &Attribute) -> Options {
    attribute.parse_args_with(Options::parse_terminated).unwrap_or_default()
}

fn name_in(options: &Options) -> Option<String> {
    options.iter().find(|option| option.path().is_ident("name")).map(text)
}

fn text(tokens: impl ToTokens) -> String {
    tokens.to_token_stream().to_string()
}
