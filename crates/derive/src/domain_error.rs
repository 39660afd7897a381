//! `#[derive(DomainError)]`.

use proc_macro2::{Ident, TokenStream};
use quote::quote;
use syn::{Attribute, Data, DeriveInput, LitStr};

use crate::syntax::errors::Errors;
use crate::syntax::names::kebab_case;
use crate::syntax::options::{Options, stored_name, word};

const KINDS: &[&str] = &[
    "Conflict",
    "NotFound",
    "Invalid",
    "Unprocessable",
    "Unauthenticated",
    "Forbidden",
    "Unavailable",
];

/// The options of a variant or of the struct.
struct Rejection {
    pattern: TokenStream,
    code: String,
    kind: Option<Ident>,
    is_transient: bool,
}

pub(crate) fn expand(input: TokenStream) -> TokenStream {
    let item: DeriveInput = match syn::parse2(input) {
        Ok(item) => item,
        Err(error) => return error.to_compile_error(),
    };
    let mut errors = Errors::default();
    let mut attribute = Options::new("domain_error", &[]);
    attribute.read_attributes(&item.attrs, &mut errors, |_, _| Ok(()));
    let root = attribute.root();
    let rejections = rejections(&item, &mut errors);

    let ident = &item.ident;
    let (impl_generics, type_generics, where_clause) = item.generics.split_for_impl();
    let codes = matched(&rejections, |rejection| {
        let code = &rejection.code;
        quote!(#code)
    });
    let kind = |rejection: &Rejection| match &rejection.kind {
        Some(kind) => quote!(#root::errors::RejectionKind::#kind),
        None => quote!(#root::errors::RejectionKind::Conflict),
    };
    let listed = rejections.iter().map(|rejection| {
        let code = &rejection.code;
        let kind = kind(rejection);
        quote!((#code, #kind))
    });
    let kinds = rejections.iter().any(|rejection| rejection.kind.is_some()).then(|| {
        let kinds = matched(&rejections, kind);
        quote! { fn kind(&self) -> #root::errors::RejectionKind { #kinds } }
    });
    let transient = rejections.iter().any(|rejection| rejection.is_transient).then(|| {
        let transient = matched(&rejections, |rejection| {
            let is_transient = rejection.is_transient;
            quote!(#is_transient)
        });
        quote! { fn is_transient(&self) -> bool { #transient } }
    });
    quote! {
        #errors
        #[automatically_derived]
        impl #impl_generics #root::DomainError for #ident #type_generics #where_clause {
            const REJECTIONS: ::core::option::Option<&'static [(&'static str, #root::errors::RejectionKind)]> =
                ::core::option::Option::Some(&[#(#listed,)*]);
            fn code(&self) -> &'static str { #codes }
            #kinds
            #transient
        }
    }
}

fn rejections(item: &DeriveInput, errors: &mut Errors) -> Vec<Rejection> {
    match &item.data {
        Data::Enum(data) => {
            for attr in &item.attrs {
                if attr.path().is_ident("rejection") {
                    errors.on(attr, "`#[rejection(…)]` belongs on each variant");
                }
            }
            data.variants
                .iter()
                .map(|variant| {
                    let name = &variant.ident;
                    rejection(quote!(Self::#name { .. }), name, &variant.attrs, errors)
                })
                .collect()
        }
        Data::Struct(_) => vec![rejection(quote!(_), &item.ident, &item.attrs, errors)],
        Data::Union(_) => {
            errors.at(item.ident.span(), "a domain error is an enum or a struct");
            Vec::new()
        }
    }
}

fn rejection(
    pattern: TokenStream,
    name: &Ident,
    attrs: &[Attribute],
    errors: &mut Errors,
) -> Rejection {
    let mut code: Option<LitStr> = None;
    let mut kind = None;
    let mut is_transient = false;
    let mut attribute = Options::new("rejection", &["code", "kind", "transient"]);
    attribute.read_attributes(attrs, errors, |option, input| {
        match option.to_string().as_str() {
            "code" => code = Some(stored_name(option, input, "code = \"order.not-found\"")?),
            "kind" => kind = Some(word(option, input, KINDS)?),
            _ => is_transient = true,
        }
        Ok(())
    });
    Rejection {
        pattern,
        code: match code {
            Some(code) => code.value(),
            None => kebab_case(&name.to_string()),
        },
        kind,
        is_transient,
    }
}

/// Generates `match self { … }`, also for an enum without variants.
fn matched(rejections: &[Rejection], value: impl Fn(&Rejection) -> TokenStream) -> TokenStream {
    if rejections.is_empty() {
        return quote!(match *self {});
    }
    let patterns = rejections.iter().map(|rejection| &rejection.pattern);
    let values = rejections.iter().map(value);
    quote! { match self { #(#patterns => #values,)* } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::errors::messages;

    #[test]
    fn each_variant_has_a_code_a_kind_and_may_be_transient() {
        let written = expand(quote! {
            enum OrderError {
                #[rejection(code = "order.not-found", kind = NotFound)]
                NotFound,
                OutOfStock { left: u32 },
                #[rejection(transient)]
                BankAway(String),
            }
        });
        let expected = quote! {
            #[automatically_derived]
            impl ::catga::DomainError for OrderError {
                const REJECTIONS: ::core::option::Option<&'static [(&'static str, ::catga::errors::RejectionKind)]> =
                    ::core::option::Option::Some(&[
                        ("order.not-found", ::catga::errors::RejectionKind::NotFound),
                        ("out-of-stock", ::catga::errors::RejectionKind::Conflict),
                        ("bank-away", ::catga::errors::RejectionKind::Conflict),
                    ]);
                fn code(&self) -> &'static str {
                    match self {
                        Self::NotFound { .. } => "order.not-found",
                        Self::OutOfStock { .. } => "out-of-stock",
                        Self::BankAway { .. } => "bank-away",
                    }
                }
                fn kind(&self) -> ::catga::errors::RejectionKind {
                    match self {
                        Self::NotFound { .. } => ::catga::errors::RejectionKind::NotFound,
                        Self::OutOfStock { .. } => ::catga::errors::RejectionKind::Conflict,
                        Self::BankAway { .. } => ::catga::errors::RejectionKind::Conflict,
                    }
                }
                fn is_transient(&self) -> bool {
                    match self {
                        Self::NotFound { .. } => false,
                        Self::OutOfStock { .. } => false,
                        Self::BankAway { .. } => true,
                    }
                }
            }
        };
        assert_eq!(written.to_string(), expected.to_string());
    }

    #[test]
    fn a_struct_and_an_enum_without_variants_work() {
        let written = expand(quote! { #[rejection(kind = Invalid)] struct TooMany(u32); });
        let written = written.to_string();
        assert!(written.contains("_ => \"too-many\"") && written.contains("Invalid"));
        let written = expand(quote! { enum Never {} }).to_string();
        assert!(written.contains("match * self { }"));
    }

    #[test]
    fn all_errors_are_reported_at_once() {
        let written = expand(quote! {
            #[rejection(transient)]
            enum OrderError {
                #[rejection(kind = Notfound, codes = "a")]
                A,
                #[rejection(code = "a b")]
                B,
            }
        });
        let found = messages(&written);
        assert_eq!(found.len(), 4, "{found:?}");
        assert!(found[1].ends_with("did you mean `NotFound`?"), "{found:?}");
        assert!(found[2].ends_with("did you mean `code`?"), "{found:?}");
    }
}
