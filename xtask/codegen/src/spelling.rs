//! How each language spells names and comments.

use heck::ToUpperCamelCase;

/// What an error of the contract is called in a language. Some give way to its own library's names.
pub fn error_in(name: &str, language: &str) -> String {
    let class = match (language, name) {
        ("Python" | "Java" | "C#", "TIMEOUT") => "TimedOut".into(),
        ("Python" | "Java" | "C#", "CANCELLED") => "CallCancelled".into(),
        ("Java" | "C#", "NULL_POINTER") => "NullArgument".into(),
        _ => name.to_upper_camel_case(),
    };
    match language {
        "Rust" => format!("ErrorCode::{class}"),
        "C" if name == "OK" => "KMB_OK".into(),
        "C" => format!("KMB_ERR_{name}"),
        "Go" => format!("Err{}", go_name(name)),
        "Java" | "C#" => class + "Exception",
        _ => class + "Error",
    }
}

/// `tls_ca_file` as `TLSCAFile`: Go writes initials in capitals.
pub fn go_name(name: &str) -> String {
    name.split('_')
        .map(|word| match word.to_lowercase().as_str() {
            "abi" | "ca" | "fd" | "id" | "sql" | "tls" | "ns" | "ms" => word.to_uppercase(),
            "ids" => "IDs".into(),
            "utf8" => "UTF8".into(),
            other => other.to_upper_camel_case(),
        })
        .collect()
}

/// A name of the C ABI without its prefix.
pub fn without_kmb(name: &str) -> String {
    ["kmb_", "KMB_", "Kmb"].iter().find_map(|kmb| name.strip_prefix(kmb)).unwrap_or(name).into()
}

/// A comment in lines of at most 100 columns, each behind `mark`; a tab takes four.
pub fn comment(text: &str, mark: &str) -> String {
    let room = 100 - mark.replace('\t', "    ").len();
    let (mut out, mut line) = (String::new(), String::new());
    for word in text.split_whitespace() {
        if line.len() + word.len() >= room {
            out += &format!("{mark}{line}\n");
            line.clear();
        }
        line = line + " " + word;
    }
    out + mark + &line
}

/// A documentation comment of C#.
pub fn xml_doc(text: &str, indent: usize) -> String {
    let text = xml_text(text);
    comment(&format!("<summary>{text}</summary>"), &format!("{:indent$}///", ""))
}

pub fn xml_text(text: &str) -> String {
    marked_up(text, |code| format!("<c>{}</c>", escaped(code)))
}

/// A documentation comment of a member of a Java class.
pub fn javadoc(text: &str) -> String {
    format!("    /**\n{}\n     */", comment(&java_text(text), "     *"))
}

pub fn java_text(text: &str) -> String {
    marked_up(text, |code| format!("{{@code {code}}}"))
}

/// The text as XML or HTML; `code` writes what is between backticks.
fn marked_up(text: &str, code: fn(&str) -> String) -> String {
    text.split('`').zip([escaped, code].iter().cycle()).map(|(part, write)| write(part)).collect()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Initials become words, and documentation becomes lines of XML.
    #[test]
    fn texts_become_csharps() {
        assert_eq!(["NonPHI", "Int64"].map(str::to_upper_camel_case), ["NonPhi", "Int64"]);
        assert_eq!(xml_doc("a < `b & c`", 0), "/// <summary>a &lt; <c>b &amp; c</c></summary>");
        let out = xml_doc(&"word ".repeat(40), 4);
        assert!(out.lines().count() == 3 && out.lines().all(|line| line.len() <= 100), "{out}");
        assert!(out.ends_with("</summary>"), "{out}");
    }
}
