//! Names the fields that serde never shows: those with `skip_serializing_if` beside a `flatten`. Without their names,
//! the catalog would not see that one is renamed.

use std::collections::BTreeSet;

use proc_macro2::TokenStream;
use quote::{ToTokens, quote};
use syn::ext::IdentExt;
use syn::{DeriveInput, Field};

use crate::skipped::{fields_of, has_serde_option};

/// Generates `Event::UNLISTED`. It may have too many names, since the type is asked for each.
pub(super) fn unlisted_constant(item: &DeriveInput) -> Option<TokenStream> {
    let fields = fields_of(&item.data);
    if !fields.iter().any(|field| has_serde_option(&field.attrs, "flatten")) {
        return None;
    }
    let omitted =
        fields.into_iter().filter(|field| has_serde_option(&field.attrs, "skip_serializing_if"));
    let names: BTreeSet<String> = omitted.flat_map(names_of).collect();
    Some(quote!(const UNLISTED: &'static [&'static str] = &[#(#names),*];))
}

/// What `rename_all` and `rename` can make of the name of `field`.
fn names_of(field: &Field) -> Vec<String> {
    let Some(ident) = &field.ident else { return Vec::new() };
    let snake = ident.unraw().to_string();
    let kebab = snake.replace('_', "-");
    let pascal: String =
        snake.split('_').map(|word| with_first(word, char::to_ascii_uppercase)).collect();
    let camel = with_first(&pascal, char::to_ascii_lowercase);
    let mut names =
        vec![snake.to_ascii_uppercase(), kebab.to_ascii_uppercase(), snake, kebab, pascal, camel];
    for attribute in field.attrs.iter().filter(|attribute| attribute.path().is_ident("serde")) {
        let options = attribute.meta.to_token_stream().to_string();
        names.extend(options.split('"').skip(1).step_by(2).map(str::to_owned));
    }
    names
}

fn with_first(word: &str, change: fn(&char) -> char) -> String {
    let mut letters = word.chars();
    let first = letters.next().map(|letter| change(&letter));
    first.into_iter().chain(letters).collect()
}
