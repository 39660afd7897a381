//! Refuses `#[serde(skip)]` in an event or a command, whose reader would get the default of the field.
//!
//! `skip_serializing` and `skip_deserializing` pass: they retire a field, or keep a secret out of the journal.

use proc_macro2::TokenTree;
use syn::{Attribute, Data, DeriveInput, Field, Meta, Type};

use crate::syntax::errors::Errors;

/// Reports each field of `item` whose value serde would lose.
pub(crate) fn check_skipped(item: &DeriveInput, errors: &mut Errors) {
    // The conversion computes the skipped fields.
    if has_serde_option(&item.attrs, "from") || has_serde_option(&item.attrs, "try_from") {
        return;
    }
    let ident = &item.ident;
    for field in fields_of(&item.data) {
        if has_serde_option(&field.attrs, "skip") && !is_phantom(&field.ty) {
            let message = format!(
                "`{ident}` is read back from its serialized form, so this field would lose its value: \
                 remove `skip`; if its default will do, or no client may set it, write \
                 `#[serde(skip_serializing, skip_deserializing)]`"
            );
            errors.on(field, message);
        }
    }
}

/// The fields of a struct, or of all variants of an enum.
pub(crate) fn fields_of(data: &Data) -> Vec<&Field> {
    match data {
        Data::Struct(data) => data.fields.iter().collect(),
        Data::Enum(data) => data.variants.iter().flat_map(|variant| &variant.fields).collect(),
        Data::Union(_) => Vec::new(),
    }
}

pub(crate) fn has_serde_option(attributes: &[Attribute], option: &str) -> bool {
    let is_option = |token: TokenTree| matches!(token, TokenTree::Ident(name) if name == option);
    attributes.iter().any(|attribute| match &attribute.meta {
        Meta::List(list) if list.path.is_ident("serde") => {
            list.tokens.clone().into_iter().any(is_option)
        }
        _ => false,
    })
}

fn is_phantom(of_field: &Type) -> bool {
    let Type::Path(written) = of_field else { return false };
    written.path.segments.last().is_some_and(|last| last.ident == "PhantomData")
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use crate::syntax::errors::messages;
    use crate::{event, request};

    #[test]
    fn an_event_or_a_command_with_a_skipped_field_does_not_compile() {
        let event = event::expand(quote! {
            #[event(name = "credit", stream = Wallet, key = who)]
            struct Credit { who: String, #[serde(skip)] cents: u64 }
        });
        let command = request::command(quote! {
            #[command(name = "credit")]
            enum Credit { Cents(#[serde(default = "seven", skip)] u64) }
        });
        for written in [event, command] {
            let messages = messages(&written);
            assert_eq!(messages.len(), 1, "{messages:?}");
            assert!(messages[0].contains("would lose its value: remove `skip`"), "{messages:?}");
        }
    }

    #[test]
    fn a_field_that_loses_nothing_or_says_so_compiles() {
        let marked = request::command(quote! {
            #[command(name = "credit")]
            struct Credit {
                #[serde(skip)] unit: std::marker::PhantomData<Euro>,
                #[serde(skip_serializing, skip_deserializing)] cache: u64,
                #[serde(rename = "skip", skip_serializing_if = "Option::is_none")] note: Option<u8>,
            }
        });
        let computed = request::command(quote! {
            #[command(name = "credit")]
            #[serde(from = "StoredCredit")]
            struct Credit { #[serde(skip)] cents: u64 }
        });
        let ephemeral = event::expand(quote! {
            #[event(name = "seen", ephemeral)]
            struct Seen { #[serde(skip)] cents: u64 }
        });
        for written in [marked, computed, ephemeral] {
            assert_eq!(messages(&written), Vec::<String>::new());
        }
    }
}
