//! The options that commands, queries and events share.

use proc_macro2::{Ident, TokenStream};
use quote::quote;
use syn::parse::ParseStream;
use syn::{DeriveInput, LitInt, LitStr, Path, Type};

use crate::syntax::errors::Errors;
use crate::syntax::names::kebab_case;
use crate::syntax::options::{Options, or_default, stored_name, value, version};

#[derive(Default)]
pub(crate) struct MessageOptions {
    name: Option<LitStr>,
    version: Option<LitInt>,
    format: Option<Type>,
    check: Option<Path>,
}

impl MessageOptions {
    /// Parses a common option. Returns false for any other option.
    pub(crate) fn read(&mut self, name: &Ident, input: ParseStream) -> syn::Result<bool> {
        match name.to_string().as_str() {
            "name" => self.name = Some(stored_name(name, input, "name = \"order.create\"")?),
            "version" => self.version = Some(version(name, input)?),
            "format" => self.format = Some(value(name, input, "format = Json")?),
            "check" => self.check = Some(value(name, input, "check = check_order")?),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Reports missing options and generic types.
    pub(crate) fn check(&self, options: &Options, item: &DeriveInput, errors: &mut Errors) {
        let ident = &item.ident;
        let attribute = options.attribute();
        if !options.has("name") {
            let example = kebab_case(&ident.to_string());
            errors.at(
                ident.span(),
                format!(
                    "`{ident}` has no name: add `#[{attribute}(name = \"{example}\")]`; it \
                     is what is stored and sent, so that the type can be renamed"
                ),
            );
        }
        if !item.generics.params.is_empty() {
            errors.on(
                &item.generics,
                format!("`{ident}` cannot be generic: its name belongs to one type"),
            );
        }
    }

    /// Generates `impl Message`. A missing name was reported already.
    pub(crate) fn implementation(&self, root: &TokenStream, ident: &Ident) -> TokenStream {
        let name = or_default(&self.name, quote!(""));
        let version = self.version.as_ref().map(|version| {
            quote! { const VERSION: u32 = #version; }
        });
        let format = or_default(&self.format, quote!(#root::MessagePack));
        // Calls a function, since the user cannot add a method to this impl.
        let check = self.check.as_ref().map(|check| {
            quote! {
                fn check(&self, faults: &mut #root::FieldFaults) {
                    #check(self, faults);
                }
            }
        });
        quote! {
            #[automatically_derived]
            impl #root::Message for #ident {
                const NAME: &'static str = #name;
                #version
                type Format = #format;
                #check
            }
        }
    }
}
