//! `#[derive(IndexKey)]`.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Data, DataEnum, DeriveInput, Fields};

use crate::syntax::errors::Errors;
use crate::syntax::options::Options;

/// The bodies of the two methods of the trait.
struct Bodies {
    encode: TokenStream,
    describe: TokenStream,
}

pub(crate) fn expand(input: TokenStream) -> TokenStream {
    let item: DeriveInput = match syn::parse2(input) {
        Ok(item) => item,
        Err(error) => return error.to_compile_error(),
    };
    let mut errors = Errors::default();
    let mut attribute = Options::new("index_key", &[]);
    attribute.read_attributes(&item.attrs, &mut errors, |_, _| Ok(()));
    let root = attribute.root();
    let ident = &item.ident;
    if !item.generics.params.is_empty() {
        errors.on(&item.generics, "the value of an index cannot be generic");
        return quote!(#errors);
    }

    let Bodies { encode, describe } = match &item.data {
        Data::Enum(data) => of_enum(&root, data, &mut errors),
        Data::Struct(data) if !data.fields.is_empty() => of_struct(&root, &data.fields),
        _ => {
            errors.at(ident.span(), "the value of an index is an enum, or a struct with fields");
            return quote!(#errors);
        }
    };
    quote! {
        #errors
        #[automatically_derived]
        impl #root::IndexKey for #ident {
            type Kind = Self;

            fn encode_key(&self, key: &mut ::std::vec::Vec<u8>) {
                #encode
            }

            fn describe(description: &mut ::std::string::String) {
                #describe
            }
        }
    }
}

/// An enum is ordered by its discriminants, as by a derived `Ord`.
fn of_enum(root: &TokenStream, data: &DataEnum, errors: &mut Errors) -> Bodies {
    if let Some(variant) = data.variants.iter().find(|variant| !variant.fields.is_empty()) {
        let message = "a variant of an indexed enum has no fields: let the index method return \
                       another enum, or a tuple";
        errors.on(&variant.fields, message);
        return Bodies { encode: quote!(let _ = key;), describe: quote!(let _ = description;) };
    }
    let variants: Vec<_> = data.variants.iter().map(|variant| &variant.ident).collect();
    let names = variants.iter().map(ToString::to_string);
    Bodies {
        encode: quote! {
            let number = match *self { #(Self::#variants => Self::#variants as i128),* };
            #root::IndexKey::encode_key(&number, key);
        },
        describe: quote! {
            #(description.push_str(&::std::format!("{}={};", #names, Self::#variants as i128));)*
        },
    }
}

/// A struct is ordered by its fields, the first one first.
fn of_struct(root: &TokenStream, fields: &Fields) -> Bodies {
    let mut bodies = Bodies { encode: TokenStream::new(), describe: TokenStream::new() };
    for (field, member) in fields.iter().zip(fields.members()) {
        let ty = &field.ty;
        let name = quote!(#member).to_string();
        // The span makes a type without the trait point at the field.
        let of_field = quote_spanned!(ty.span()=> <#ty as #root::IndexKey>);
        bodies.encode.extend(quote!(#of_field::encode_key(&self.#member, key);));
        bodies.describe.extend(quote! {
            description.push_str(#name);
            #of_field::describe(description);
        });
    }
    bodies
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn only_a_plain_enum_or_a_struct_with_fields_is_a_key() {
        for (item, expected) in [
            (
                quote!(
                    enum A {
                        B,
                        C(u8),
                    }
                ),
                "has no fields",
            ),
            (
                quote!(
                    struct A;
                ),
                "a struct with fields",
            ),
            (
                quote!(
                    struct A<T>(T);
                ),
                "cannot be generic",
            ),
        ] {
            let found = messages(&expand(item));
            assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
        }
    }
}
