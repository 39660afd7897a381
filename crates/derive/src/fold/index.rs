//! The methods with `#[index]` in an `#[aggregate]` block.

use proc_macro2::{Group, Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens, quote, quote_spanned};
use syn::ext::IdentExt;
use syn::spanned::Spanned;
use syn::{
    Attribute, GenericArgument, ImplItem, ImplItemFn, ItemImpl, Meta, PathArguments, ReceiverKind,
    ReturnType, Type, TypeParamBound,
};

use super::source::{folds_hash, index_hash};
use crate::syntax::block::{arguments, cfgs, returns_nothing};
use crate::syntax::errors::Errors;
use crate::syntax::spans::relocated;

/// The most indexes of one aggregate. Each has a number in the first byte of its keys.
const INDEXES_MAX: usize = 64;

/// A valid method with `#[index]`.
pub(super) struct IndexMethod {
    method: ImplItemFn,
    /// The place of the attribute.
    attribute: Span,
    /// The type that the method returns, or the `Item` of its iterator.
    values: TokenStream,
    is_iterator: bool,
}

/// Removes the attribute `#[index]` from the methods of `block`. Returns the valid ones among those methods, and a copy
/// of the block that has only the other items, which are the folds.
pub(super) fn take(block: &mut ItemImpl, errors: &mut Errors) -> (Vec<IndexMethod>, ItemImpl) {
    let mut indexes = Vec::new();
    let mut folds = ItemImpl { items: Vec::new(), ..block.clone() };
    for item in &mut block.items {
        let method = match item {
            ImplItem::Fn(method) if method.attrs.iter().any(is_index) => method,
            other => {
                folds.items.push(other.clone());
                continue;
            }
        };
        let attribute = method.attrs.iter().find(|attribute| is_index(attribute));
        let attribute = attribute.expect("the method has the attribute").clone();
        method.attrs.retain(|attribute| !is_index(attribute));

        if !matches!(attribute.meta, Meta::Path(_)) {
            let message = "`#[index]` has no options: the method gives the index its name and its \
                           values; for unique values, use a `Unique`";
            errors.on(&attribute.meta, message);
        }
        if indexes.len() == INDEXES_MAX {
            errors.on(&attribute, format!("an aggregate has at most {INDEXES_MAX} indexes"));
            continue;
        }
        indexes.extend(IndexMethod::parse(method, attribute.path().span(), errors));
    }
    (indexes, folds)
}

/// Removes `#[index]` from a `block` that is no aggregate, once that is reported. The compiler would report it again.
pub(super) fn remove_attributes(block: &mut ItemImpl) {
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item {
            method.attrs.retain(|attribute| !is_index(attribute));
        }
    }
}

fn is_index(attribute: &Attribute) -> bool {
    attribute.path().is_ident("index")
}

impl IndexMethod {
    fn parse(method: &ImplItemFn, attribute: Span, errors: &mut Errors) -> Option<Self> {
        let signature = &method.sig;
        let name = &signature.ident;
        let reads_self = signature
            .receiver()
            .is_some_and(|receiver| matches!(receiver.kind, ReceiverKind::Reference(_, _, None)));
        if !reads_self || !arguments(signature).is_empty() || !signature.generics.params.is_empty()
        {
            let message = format!("an index depends only on the state: write `fn {name}(&self)`");
            errors.at(name.span(), message);
            return None;
        }
        if let Some(asyncness) = &signature.asyncness {
            errors.on(asyncness, "an index depends only on the state: leave out `async`");
            return None;
        }
        let returned = match &signature.output {
            ReturnType::Type(_, returned) if !returns_nothing(&signature.output) => &**returned,
            _ => {
                let message = format!("`{name}` returns the value to index, such as `-> &str`");
                errors.at(name.span(), message);
                return None;
            }
        };

        let is_iterator = matches!(returned, Type::ImplTrait(_));
        let Some(values) = (if is_iterator { item_of(returned) } else { Some(returned) }) else {
            errors.on(returned, "name the type of the values, or write `impl Iterator<Item = …>`");
            return None;
        };
        let values = values.to_token_stream();
        Some(Self { method: method.clone(), attribute, values, is_iterator })
    }

    /// The path of an item of `IndexValues`. If the values do not implement the trait, the error points at their type.
    /// The compiler reports equal errors at one place only once.
    fn of_values(&self, root: &TokenStream, item: TokenStream) -> TokenStream {
        let values = &self.values;
        let path = relocated(quote!(as #root::plumbing::IndexValues>::#item), values);
        quote_spanned!(values.span()=> <#values #path)
    }

    /// Generates an impl block of `state` with the constant that names the index.
    ///
    /// Its bound keeps the constant from repeating the error for a type that cannot be indexed. With `for<'a>`, the
    /// compiler assumes the bound here, and checks it where the constant is used.
    fn constant(&self, root: &TokenStream, state: &Type) -> TokenStream {
        let method = &self.method.sig.ident;
        let name = method.unraw().to_string();
        let constant = Ident::new(&name.to_uppercase(), method.span());
        let cfgs = cfgs(&self.method);
        let visibility = &self.method.vis;
        let doc = format!("The index of [`Self::{name}`], for `States::by`.");
        let values = with_static_lifetimes(self.values.clone());
        let parts = quote!(<#values as #root::plumbing::IndexValues>::Parts);
        quote! {
            #(#cfgs)*
            impl #state where for<'a> #values: #root::plumbing::IndexValues {
                #[doc = #doc]
                #visibility const #constant: #root::read_models::Index<Self, #parts> = #root::read_models::Index::named(#name);
            }
        }
    }

    /// Generates what the node needs to call the method.
    fn declaration(&self, root: &TokenStream) -> TokenStream {
        let method = &self.method.sig.ident;
        let name = method.unraw().to_string();
        let cfgs = cfgs(&self.method);
        let source_hash = index_hash(&self.method);
        let describe = self.of_values(root, quote!(describe_parts));
        let encode_values = self.of_values(root, quote!(encode_values));
        let encode = quote!(#encode_values(&value, values));
        let call = if self.is_iterator {
            quote!(for value in Self::#method(state) { #encode; })
        } else {
            quote!(let value = Self::#method(state); #encode;)
        };
        quote! {
            #(#cfgs)*
            #root::__private::IndexMethod {
                name: #name,
                source_hash: #source_hash,
                describe: #describe,
                encode_values: |state, values| {
                    if let ::core::option::Option::Some(state) = state.downcast_ref::<Self>() {
                        #call
                    }
                },
            }
        }
    }
}

/// Generates the constants that name the indexes.
pub(super) fn constants(root: &TokenStream, state: &Type, indexes: &[IndexMethod]) -> TokenStream {
    indexes.iter().map(|index| index.constant(root, state)).collect()
}

/// Generates `Aggregate::INDEXING`, if there are indexes. `folds` is the block without the index methods.
pub(super) fn indexing(
    root: &TokenStream,
    category: &TokenStream,
    folds: &ItemImpl,
    indexes: &[IndexMethod],
) -> Option<TokenStream> {
    let attribute = indexes.first()?.attribute;
    // The span makes missing derives of serde point at the attribute.
    let codec = quote_spanned!(attribute=> <Self as #root::__private::StoredState<#root::MessagePack>>::CODEC);
    let comparisons = super::comparisons(root);
    let folds_hash = folds_hash(folds);
    let declarations = indexes.iter().map(|index| index.declaration(root));
    Some(quote! {
        const INDEXING: ::core::option::Option<&'static #root::__private::Indexing> =
            ::core::option::Option::Some(&#root::__private::Indexing {
                name: ::core::concat!(#category, ".indexes"),
                folds_hash: #folds_hash,
                codec: #codec.compared_by(#comparisons),
                methods: &[#(#declarations),*],
            });
    })
}

/// The `T` of `impl Iterator<Item = T>`.
fn item_of(returned: &Type) -> Option<&Type> {
    let Type::ImplTrait(bounds) = returned else { return None };
    bounds.bounds.iter().find_map(|bound| {
        let TypeParamBound::Trait(bound) = bound else { return None };
        let PathArguments::AngleBracketed(generics) = &bound.path.segments.last()?.arguments else {
            return None;
        };
        generics.args.iter().find_map(|argument| match argument {
            GenericArgument::AssocType(item) if item.ident == "Item" => Some(&item.ty),
            _ => None,
        })
    })
}

/// Replaces `'_` by `'static`, and adds `'static` to each `&` without a lifetime, so that a constant can name the type.
fn with_static_lifetimes(tokens: TokenStream) -> TokenStream {
    let is = |token: Option<&TokenTree>, sign: char| matches!(token, Some(TokenTree::Punct(punct)) if punct.as_char() == sign);
    let tokens: Vec<_> = tokens.into_iter().collect();
    let mut changed = TokenStream::new();
    for (at, token) in tokens.iter().enumerate() {
        changed.extend(match token {
            TokenTree::Group(group) => {
                let mut inner =
                    Group::new(group.delimiter(), with_static_lifetimes(group.stream()));
                inner.set_span(group.span());
                inner.into_token_stream()
            }
            TokenTree::Ident(name) if is(tokens[..at].last(), '\'') => {
                Ident::new("static", name.span()).into_token_stream()
            }
            _ if is(Some(token), '&') && !is(tokens.get(at + 1), '\'') => {
                quote_spanned!(token.span()=> &'static)
            }
            _ => token.to_token_stream(),
        });
    }
    changed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fold::aggregate::expand;
    use crate::syntax::errors::messages;

    #[test]
    fn borrowed_values_become_static() {
        let changed = with_static_lifetimes(quote!(Option<(&str, Cow<'_, str>, &'static [&u8])>));
        let expected = quote!(Option<(&'static str, Cow<'static, str>, &'static [&'static u8])>);
        assert_eq!(changed.to_string().replace(' ', ""), expected.to_string().replace(' ', ""));
    }

    #[test]
    fn each_wrong_index_method_is_reported_once() {
        let block = quote! {
            impl Order {
                #[index(unique)] fn number(&self) -> u64 { 0 }
                #[index] fn changed(&mut self) -> u64 { 0 }
                #[index] fn since(&self, now: Timestamp) -> u64 { 0 }
                #[index] async fn later(&self) -> u64 { 0 }
                #[index] fn nothing(&self) {}
                #[index] fn shown(&self) -> impl Display { 0 }
            }
        };
        let found = messages(&expand(quote!(name = "order"), block));
        let expected = [
            "has no options",
            "write `fn changed(&self)`",
            "write `fn since(&self)`",
            "leave out `async`",
            "`nothing` returns the value",
            "`impl Iterator<Item = …>`",
        ];
        assert_eq!(found.len(), expected.len(), "{found:#?}");
        for (found, expected) in found.iter().zip(expected) {
            assert!(found.contains(expected), "{found}");
        }
    }
}
