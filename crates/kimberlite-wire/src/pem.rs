//! Certificates and keys from PEM files as editors and shells write them, alike for servers and
//! clients.

use rustls_pki_types::pem::{Error as PemError, PemObject};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// How the text of an encrypted key begins: by itself, and in OpenSSL's older format.
const ENCRYPTED: [&str; 2] = ["-----BEGIN ENCRYPTED PRIVATE KEY-----", "\nProc-Type: 4,ENCRYPTED"];

/// The certificates of a file, at least one. The error says what is wrong, without the content.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> =
        CertificateDer::pem_slice_iter(plain_text(file).as_bytes()).collect();
    match found.map_err(|error| describe(&error))? {
        none if none.is_empty() => Err("it contains no certificate".to_string()),
        found => Ok(found),
    }
}

/// The first private key of a file. The error says what is wrong, without the content.
pub fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = plain_text(file);
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| match error {
        _ if ENCRYPTED.iter().any(|mark| text.contains(mark)) => {
            // OpenSSL empties its output before it reads its input.
            "the key is encrypted; decrypt it into another file with `openssl pkey -in KEY -out \
             NEW_KEY`, and name that one"
                .to_string()
        }
        PemError::NoItemsFound => "it contains no private key".to_string(),
        error => describe(&error),
    })
}

/// The parser's own messages quote the offending line, which may be the whole key.
fn describe(error: &PemError) -> String {
    let problem = match error {
        PemError::IllegalSectionStart { .. } => {
            "its BEGIN line is malformed; the file may have lost its line breaks"
        }
        PemError::MissingSectionEnd { .. } => {
            "it has no matching END line; the file may be truncated or have lost its line breaks"
        }
        _ => "it is not valid PEM",
    };
    problem.to_string()
}

/// The text as the parser needs it, which silently skips a certificate whose first line begins with
/// anything else: a byte order mark, UTF-16, or the last line of a file that was joined to it.
fn plain_text(file: &[u8]) -> String {
    // PEM is ASCII within text of any encoding, or of several if files were joined, so it is not
    // decoded. Other bytes stay as a character that makes a section invalid.
    let character = |byte: &u8| if byte.is_ascii() { char::from(*byte) } else { '\u{fffd}' };
    let text: String = file.iter().filter(|byte| **byte != 0).map(character).collect();
    let parts = text.split("-----BEGIN ").map(|part| part.trim_end_matches('\u{fffd}'));
    Vec::from_iter(parts).join("-----BEGIN ").replace("----------BEGIN ", "-----\n-----BEGIN ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: &str =
        "# Zürich\r\n-----BEGIN CERTIFICATE-----\r\nAQID\r\n-----END CERTIFICATE-----";
    const KEY: &str = "-----BEGIN PRIVATE KEY-----\nAQID\n-----END PRIVATE KEY-----\n";

    fn utf16(unit: fn(u16) -> [u8; 2], text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    /// Every certificate is found in every encoding, also where files were joined, with a mark or
    /// without a line's end between them. One that is commented out stays out.
    #[test]
    fn no_certificate_is_lost() {
        let marked = format!("\u{feff}{ONE}");
        let files = [
            ONE.as_bytes().to_vec(),
            marked.clone().into_bytes(),
            utf16(u16::to_le_bytes, &marked),
            utf16(u16::to_be_bytes, &marked),
            utf16(u16::to_le_bytes, ONE),
            b"Z\xfcrich\n-----BEGIN CERTIFICATE-----\nAQID\n-----END CERTIFICATE-----\n".to_vec(),
        ];
        for first in &files {
            assert_eq!(certificates(first).unwrap().len(), 1);
            for second in &files {
                let joined = [first.as_slice(), b"\n", second].concat();
                assert_eq!(certificates(&joined).unwrap().len(), 2, "{joined:?}");
            }
        }
        let bare = &ONE[ONE.find('-').unwrap()..];
        assert_eq!(certificates(format!("{bare}{bare}").as_bytes()).unwrap().len(), 2);
        let commented = format!("{bare}\n#{}", bare.replace('\n', "\n#"));
        assert_eq!(certificates(commented.as_bytes()).unwrap().len(), 1);
        assert!(private_key(&utf16(u16::to_le_bytes, KEY)).is_ok());
        assert!(private_key(KEY.replace("AQID", "AQüID").as_bytes()).is_err());
    }

    /// No error depends on the key, however it is damaged.
    #[test]
    fn errors_are_fixed() {
        let errors = |body: &str| {
            let key = KEY.replace("AQID", body);
            let damaged = [
                key.replace('\n', " "),
                key.replace('\n', ""),
                key.replace('\n', "\\n"),
                key.replacen('\n', "", 1),
                key[..key.len() - 20].to_string(),
                key.replace("END PRIVATE", "END PUBLIC"),
                key.replace("PRIVATE", "SECRET"),
                key.replace(body, &format!("{body}!")),
            ];
            let encodings = |text: &String| {
                let marked = format!("\u{feff}{text}");
                [utf16(u16::to_le_bytes, &marked), marked.into_bytes(), text.clone().into_bytes()]
            };
            let parse = |file: Vec<u8>| [private_key(&file).err(), certificates(&file).err()];
            Vec::from_iter(damaged.iter().flat_map(encodings).flat_map(parse))
        };
        let first = errors("c2VjcmV0IG9uZSEh");
        assert!(first.iter().all(Option::is_some), "{first:?}");
        assert_eq!(first, errors("YW5vdGhlciBrZXkgdGhhdCBpcyBsb25nZXIh"));
    }

    /// An encrypted key is named so, in both of OpenSSL's formats, with the command that decrypts
    /// it; a file without a key is not.
    #[test]
    fn encrypted_keys_are_named() {
        let old = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\
                   \nAQID\n-----END RSA PRIVATE KEY-----\n";
        for key in [KEY.replace("PRIVATE", "ENCRYPTED PRIVATE"), old.to_string()] {
            let error = private_key(key.as_bytes()).unwrap_err();
            assert!(error.contains("encrypted") && error.contains("openssl pkey"), "{error}");
        }
        assert_eq!(private_key(ONE.as_bytes()).unwrap_err(), "it contains no private key");
        assert_eq!(certificates(KEY.as_bytes()).unwrap_err(), "it contains no certificate");
    }
}
