//! Keys, signatures and origins.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kimberlite_proof::{PublicKey, Signer, verify_checkpoint, witness};
use kimberlite_wire::ErrorCode;
use kimberlite_wire::block::content_hash;
use ring::signature::{Ed25519KeyPair, KeyPair};

use crate::model::*;

/// A witness's public key, and its signature line for a signed checkpoint.
fn cosign(signed: &str) -> (String, String) {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[9; 32]).unwrap();
    let key = [&[4], pair.public_key().as_ref()].concat();
    let id: [u8; 4] = *content_hash(&[b"w\n", &key[..]].concat()).first_chunk().unwrap();
    let message = format!("cosignature/v1\ntime 7\n{}\n", signed.split_once("\n\n").unwrap().0);
    let signature = [&id[..], &7u64.to_be_bytes(), pair.sign(message.as_bytes()).as_ref()].concat();
    let key = format!("w+{:08x}+{}", u32::from_be_bytes(id), STANDARD.encode(key));
    (key, format!("— w {}\n", STANDARD.encode(signature)))
}

/// The whole origin must match, and it cannot be omitted.
#[test]
fn origins_are_checked() {
    let signed = Model::visits().sign();
    assert_eq!(verify_checkpoint(&signed, &key(1), &format!("{ORIGIN}\r\n")).unwrap().size, 2);
    for origin in ["clinic.example", &format!("{ORIGIN}1"), &ORIGIN.replace("/ab", "/ac")] {
        rejected(verify_checkpoint(&signed, &key(1), origin), "the signed origin is");
    }
    for origin in ["", " ", &key(1), &signed] {
        let error = verify_checkpoint(&signed, &key(1), origin).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidArgument);
    }
}

/// During rotation either key suffices, but another key of the same name does not.
#[test]
fn any_trusted_key_suffices() {
    let both: Vec<Signer> = [1, 2].into_iter().flat_map(signers).collect();
    let signed = Model::visits().checkpoint().sign(&both);
    for keys in [key(1), key(2), format!("\u{feff}# old\r\n{}\r\n\r\n{}", key(3), key(2))] {
        verify_checkpoint(&signed, &keys, ORIGIN).unwrap();
    }
    rejected(verify_checkpoint(&signed, &key(3), ORIGIN), "not signed by clinic.example+");
    rejected(verify_checkpoint(&signed.repeat(2), &key(1), ORIGIN), "several");
}

/// A named witness must have cosigned, counts once, and cannot replace the database's signature.
#[test]
fn witnesses_are_required() {
    let signed = Model::visits().sign();
    let (witness, line) = cosign(&signed);
    let (keys, cosigned) = (format!("{}\n{witness}\n{witness}", key(1)), format!("{signed}{line}"));
    assert_eq!(verify_checkpoint(&cosigned, &keys, ORIGIN).unwrap().witnesses, 1);
    assert_eq!(verify_checkpoint(&cosigned, &key(1), ORIGIN).unwrap().witnesses, 0);
    rejected(verify_checkpoint(&signed, &keys, ORIGIN), "not signed by w+");
    rejected(verify_checkpoint(&cosigned, &format!("{}\n{witness}", key(2)), ORIGIN), "clinic");
    assert!(verify_checkpoint(&cosigned, &witness, ORIGIN).is_err());

    let accept = |response: &str| {
        witness::cosignature(&signed, response, &PublicKey::parse_list(&witness).unwrap()[0])
    };
    assert_eq!(accept(&format!("— other AAAAAAAA\n{line}")).unwrap(), line);
    rejected(accept("— other AAAAAAAA\n"), "did not sign");
    rejected(accept(&cosign(&Model::new("x", "a b c d").sign()).1), "does not match");
    rejected(accept(&format!("<html>\n\n{line}")), "not a list of signatures");
}

/// Bad keys are named without being quoted.
#[test]
fn bad_keys() {
    let file = Signer::key_file("clinic.example", &[1; 32]).unwrap();
    let secret = STANDARD.encode([1; 33]);
    assert!(file.contains(&secret) && !format!("{:?}", signers(1)).contains(&secret));
    let renamed = key(1).replace("clinic", "clinik");
    for (text, words) in [(&*file, "private"), ("", "empty"), (&secret, "form"), (&renamed, "id")] {
        let detail = PublicKey::parse_list(text).unwrap_err().detail;
        assert!(detail.contains(words) && !detail.contains(&secret), "{detail}");
    }
    let mixed = file.clone() + &Signer::key_file("other", &[2; 32]).unwrap();
    for text in ["", &key(1), &file.replace("clinic", "clinik"), &mixed, &file.repeat(33)] {
        let error = Signer::parse_list(text).unwrap_err();
        assert!(error.code == ErrorCode::KeyUnavailable && !error.detail.contains(&secret));
    }
    for name in ["", "a b", "a+b", "a\n", "a\u{a0}b", "#a", &"a".repeat(201)] {
        assert!(Signer::key_file(name, &[1; 32]).is_err(), "{name:?}");
    }
}
