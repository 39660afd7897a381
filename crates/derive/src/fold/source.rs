//! What a node learns from the source of folds: whether it has changed, and which statements it has.

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use syn::{FnArg, ImplItem, ImplItemFn, ItemImpl, LitStr, Type};

use crate::syntax::block::cfgs;

const FNV_BASIS: u64 = 0xcbf2_9ce4_8422_2325;

/// Hashes the body of each method with the type of its event, so that swapped bodies count. Comments, layout, and the
/// names and the order of the methods do not count.
///
/// The hash is stored, so it must not depend on how a compiler prints tokens.
fn fold_hashes(block: &ItemImpl) -> Vec<u64> {
    let hashes = methods(block).map(|method| {
        let event = event_type(method);
        let body = &method.block;
        // FNV is almost linear, so the sums of swapped bodies could be equal without this mix.
        let hash = extend(FNV_BASIS, quote!(#event #body));
        (hash ^ (hash >> 32)).wrapping_mul(FNV_BASIS)
    });
    hashes.collect()
}

pub(super) fn folds_hash(block: &ItemImpl) -> u64 {
    fold_hashes(block).into_iter().fold(0, u64::wrapping_add)
}

/// Hashes the signature and the body of a method with `#[index]`.
pub(super) fn index_hash(ImplItemFn { sig, block, .. }: &ImplItemFn) -> u64 {
    extend(FNV_BASIS, quote!(#sig #block))
}

/// Generates the constants by which a node compares the folds with those of a stored view.
pub(crate) fn proof_constants(block: &ItemImpl, accept: Option<&LitStr>) -> TokenStream {
    let sum = folds_hash(block);
    let hashes = fold_hashes(block);
    let accept = accept.into_iter();
    quote! {
        const FOLDS_HASH: u64 = #sum;
        const FOLD_HASHES: &'static [u64] = &[#(#hashes),*];
        #(const ACCEPT: &'static str = #accept;)*
    }
}

/// The name of the type of the method's event, without its module.
fn event_type(method: &ImplItemFn) -> Option<TokenStream> {
    let mut ty = method.sig.inputs.iter().find_map(|input| match input {
        FnArg::Typed(argument) => Some(&*argument.ty),
        FnArg::Receiver(_) => None,
    })?;
    loop {
        ty = match ty {
            Type::Reference(inner) => &inner.elem,
            Type::Group(inner) => &inner.elem,
            Type::Path(inner) => return Some(inner.path.segments.last()?.to_token_stream()),
            _ => return None,
        };
    }
}

fn extend(hash: u64, tokens: TokenStream) -> u64 {
    const FNV_PRIME: u64 = 0x100_0000_01b3;
    let text = |hash: u64, text: &str| {
        text.bytes()
            .chain([0])
            .fold(hash, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME))
    };
    tokens.into_iter().fold(hash, |hash, token| match token {
        TokenTree::Group(group) if group.delimiter() == Delimiter::None => {
            extend(hash, group.stream())
        }
        TokenTree::Group(group) => text(extend(text(hash, "("), group.stream()), ")"),
        // A formatter adds and removes commas.
        TokenTree::Punct(punct) if punct.as_char() == ',' => hash,
        token => text(hash, &token.to_string()),
    })
}

/// The string literals that the methods pass to `rows!` as statements, each with the `cfg`s of its method.
pub(crate) fn statements(block: &ItemImpl) -> Vec<TokenStream> {
    let mut all = Vec::new();
    for method in methods(block) {
        let mut found = Vec::new();
        let cfgs = cfgs(method);
        // A body with a `cfg` may have statements for another database.
        if collect(method.block.to_token_stream(), &mut found).is_some() {
            all.extend(found.iter().map(|sql| quote!(#(#cfgs)* #sql)));
        }
    }
    all
}

/// Returns none if the tokens have a `cfg`.
fn collect(tokens: TokenStream, found: &mut Vec<LitStr>) -> Option<()> {
    let tokens: Vec<_> = tokens.into_iter().collect();
    let is = |token: &TokenTree, sign| matches!(token, TokenTree::Punct(punct) if punct.as_char() == sign);
    for (at, token) in tokens.iter().enumerate() {
        match (&tokens[..at], token) {
            (_, TokenTree::Ident(word)) if word == "cfg" => return None,
            ([.., TokenTree::Ident(name), bang], TokenTree::Group(group))
                if name == "rows" && is(bang, '!') =>
            {
                let arguments: Vec<_> = group.stream().into_iter().collect();
                let statements = arguments.split(|token| is(token, ';'));
                let texts = statements
                    .filter_map(|statement| statement.split(|token| is(token, ',')).next());
                found.extend(
                    texts.filter_map(|sql| syn::parse2(sql.iter().cloned().collect()).ok()),
                );
            }
            (_, TokenTree::Group(group)) => collect(group.stream(), found)?,
            _ => {}
        }
    }
    Some(())
}

fn methods(block: &ItemImpl) -> impl Iterator<Item = &ImplItemFn> {
    block.items.iter().filter_map(|item| match item {
        ImplItem::Fn(method) => Some(method),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use syn::parse_quote;

    use super::*;

    #[test]
    fn names_and_order_of_folds_do_not_change_their_hash() {
        let hash = |methods: TokenStream| folds_hash(&parse_quote!(impl Book { #methods }));
        let first = hash(quote!(
            fn a() {
                f(1, 2)
            }
            fn b() {
                3
            }
        ));
        assert_eq!(
            first,
            hash(quote!(
                fn c() {
                    3
                }
                #[doc = "A."]
                fn a() {
                    f(1, 2)
                }
            ))
        );
        assert_ne!(
            first,
            hash(quote!(
                fn a() {
                    f(12)
                }
                fn b() {
                    3
                }
            ))
        );
    }

    #[test]
    fn statements_are_found_in_branches_and_lists() {
        let block = parse_quote!(impl Sales {
            fn a() { if x { catga::rows!("one", "a value"; "two") } else { rows!(NAMED).and(rows!()) } }
            fn b() { if cfg!(test) { rows!("three") } else { rows!("four") } }
        });
        let found: Vec<_> = statements(&block).iter().map(ToString::to_string).collect();
        assert_eq!(found, [r#""one""#, r#""two""#]);
    }
}
