//! `#[derive(Past)]`.

use proc_macro2::{Ident, TokenStream};
use quote::{quote, quote_spanned};
use syn::spanned::Spanned;
use syn::{Data, DeriveInput, LitInt, LitStr, Type};

use crate::syntax::errors::Errors;
use crate::syntax::options::{Options, paths, paths_constant, stored_name, value, version};

pub(crate) fn expand(input: TokenStream) -> TokenStream {
    let item: DeriveInput = match syn::parse2(input) {
        Ok(item) => item,
        Err(error) => return error.to_compile_error(),
    };
    let mut errors = Errors::default();
    let mut name: Option<LitStr> = None;
    let mut number: Option<LitInt> = None;
    let mut format: Option<Type> = None;
    let mut retired = Vec::new();
    let mut attribute = Options::new("past", &["name", "version", "format", "retired"]);
    attribute.read_attributes(&item.attrs, &mut errors, |option, input| {
        match option.to_string().as_str() {
            "name" => name = Some(stored_name(option, input, "name = \"order.created\"")?),
            "version" => number = Some(version(option, input)?),
            "retired" => retired = paths(option, input)?,
            _ => format = Some(value(option, input, "format = Json")?),
        }
        Ok(())
    });
    let ident = &item.ident;
    if !attribute.has("name") {
        errors.at(
            ident.span(),
            format!(
                "`{ident}` does not say which events it reads: add `#[past(name = \"…\", version = \
                 1)]`, with the name and the version under which they were recorded"
            ),
        );
    }
    if !item.generics.params.is_empty() {
        errors.on(&item.generics, format!("`{ident}` cannot be generic: it is one schema"));
        return quote!(#errors);
    }
    let root = attribute.root();
    let name = name.map_or_else(|| quote!(""), |name| quote!(#name));
    let number = number.map_or_else(|| quote!(1), |number| quote!(#number));
    let format = format.map_or_else(|| quote!(#root::MessagePack), |format| quote!(#format));
    let fields = match &item.data {
        Data::Struct(data) => {
            data.fields.members().map(|member| quote!(#member).to_string()).collect()
        }
        _ => Vec::new(),
    };
    let fields = fields.iter().map(|name| name.trim_start_matches("r#"));
    let retired = paths_constant(quote!(RETIRED), &retired);
    quote! {
        #errors
        #[automatically_derived]
        impl #root::Past for #ident {
            const NAME: &'static str = #name;
            const VERSION: u32 = #number;
            const FIELDS: &'static [&'static str] = &[#(#fields),*];
            #retired
            type Format = #format;
        }
    }
}

/// Generates the constant `name` that lists the schemas `past`, if there are any.
pub(crate) fn schemas_constant(
    root: &TokenStream,
    name: TokenStream,
    past: &[Type],
) -> Option<TokenStream> {
    let schema = quote!(#root::__private::Schema);
    (!past.is_empty())
        .then(|| quote! { const #name: &'static [#schema] = &[#(#schema::of_past::<#past>()),*]; })
}

/// Generates a compile-time check of the past schemas by `function`.
pub(crate) fn check_past(
    root: &TokenStream,
    function: &str,
    ident: &Ident,
    past: &[Type],
) -> Option<TokenStream> {
    let first = past.first()?;
    let function = Ident::new(function, first.span());
    let schemas = past
        .iter()
        .map(|past| quote!((<#past as #root::Past>::NAME, <#past as #root::Past>::VERSION)));
    // The span makes the error point at the first schema.
    let check = quote_spanned! {first.span()=>
        #function(
            <#ident as #root::Message>::NAME,
            <#ident as #root::Message>::VERSION,
            &[#(#schemas),*],
        )
    };
    Some(quote! {
        const _: () = {
            use #root::__private::#function;
            #check
        };
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn a_past_schema_has_a_name_and_a_version() {
        let written = expand(quote! {
            #[past(name = "order.placed", version = 2)]
            struct PlacedV2 { order: String }
        });
        let expected = quote! {
            #[automatically_derived]
            impl ::catga::Past for PlacedV2 {
                const NAME: &'static str = "order.placed";
                const VERSION: u32 = 2;
                const FIELDS: &'static [&'static str] = &["order"];
                type Format = ::catga::MessagePack;
            }
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn a_past_schema_needs_a_name() {
        let found = messages(&expand(quote! { struct PlacedV2; }));
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("`PlacedV2` does not say which events it reads"), "{found:?}");
    }
}
