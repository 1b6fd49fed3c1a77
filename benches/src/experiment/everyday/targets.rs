//! A table of figures with their ceilings, and a column for each language.

use std::collections::HashMap;

/// Rounds up, so that a ratio never looks better than it is.
pub fn format_ratio(ratio: f64) -> String {
    format!("{:.2}", (100.0 * ratio).ceil() / 100.0)
}

struct Row {
    name: String,
    ceiling: Option<f64>,
    figures: HashMap<String, f64>,
}

impl Row {
    fn is_missed(&self, figure: f64) -> bool {
        self.ceiling.is_some_and(|ceiling| figure > ceiling)
    }
}

/// Rows and languages keep the order in which they were first added.
#[derive(Default)]
pub struct Targets {
    languages: Vec<String>,
    rows: Vec<Row>,
}

impl Targets {
    pub fn add(&mut self, name: &str, ceiling: Option<f64>, language: &str, figure: f64) {
        if !self.languages.iter().any(|known| known == language) {
            self.languages.push(language.into());
        }
        let index = self.rows.iter().position(|row| row.name == name).unwrap_or(self.rows.len());
        if index == self.rows.len() {
            self.rows.push(Row { name: name.into(), ceiling, figures: HashMap::new() });
        }
        self.rows[index].figures.insert(language.into(), figure);
    }

    /// Describes the figures that exceed their ceilings.
    pub fn exceeded(&self) -> Vec<String> {
        let mut descriptions = Vec::new();
        for row in &self.rows {
            for language in &self.languages {
                if let Some(&figure) = row.figures.get(language)
                    && row.is_missed(figure)
                {
                    let figure = format_ratio(figure);
                    descriptions.push(format!("{}, {language}: {figure}", row.name));
                }
            }
        }
        descriptions
    }

    pub fn markdown(&self) -> String {
        let mut text = format!(
            "| command | ceiling | {} |\n| --- | --- |{}\n",
            self.languages.join(" | "),
            " --- |".repeat(self.languages.len())
        );
        for row in &self.rows {
            let ceiling = row.ceiling.map_or("none".into(), |ceiling| ceiling.to_string());
            let cells = self.languages.iter().map(|language| match row.figures.get(language) {
                Some(&figure) if row.is_missed(figure) => {
                    format!("**{}, missed**", format_ratio(figure))
                }
                Some(&figure) => format_ratio(figure),
                None => "n/a".into(),
            });
            let cells = Vec::from_iter(cells).join(" | ");
            text += &format!("| {} | {ceiling} | {cells} |\n", row.name);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Only a figure above its ceiling is a miss, however small the excess is.
    #[test]
    fn marks_missed_ceilings() {
        let mut targets = Targets::default();
        targets.add("a", Some(0.5), "Rust", 0.5);
        targets.add("a", Some(0.5), "Python", 0.501);
        targets.add("b", None, "Python", 9.0);
        assert_eq!(targets.exceeded(), ["a, Python: 0.51"]);
        let rows = "| a | 0.5 | 0.50 | **0.51, missed** |\n| b | none | n/a | 9.00 |\n";
        assert!(targets.markdown().ends_with(rows));
    }
}
