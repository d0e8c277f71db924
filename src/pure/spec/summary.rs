//! Prints each kind of warning once for a stack, however many services it concerns.

/// The number of further places that a line names.
pub const FEW_SUBJECTS: usize = 3;

/// Warnings by kind, in the order of their first occurrence.
#[derive(Debug, Default)]
pub struct Summary(Vec<Line>);

#[derive(Debug)]
struct Line {
    kind: String,
    /// The first warning, which names the first subject.
    text: String,
    subjects: Vec<String>,
    max_listed: usize,
}

impl Summary {
    /// Adds a warning about `subject`. Of a later one of the same kind, only the subject is kept.
    pub fn add(&mut self, kind: &str, subject: &str, text: String, max_listed: usize) {
        let Some(line) = self.0.iter_mut().find(|line| line.kind == kind) else {
            self.0.push(Line {
                kind: kind.to_owned(),
                text,
                subjects: vec![subject.to_owned()],
                max_listed,
            });
            return;
        };
        if line.subjects.iter().all(|known| known != subject) {
            line.subjects.push(subject.to_owned());
        }
    }

    pub fn lines(&self) -> Vec<String> {
        self.0.iter().map(Line::render).collect()
    }
}

impl Line {
    fn render(&self) -> String {
        let others = &self.subjects[1..];
        if others.is_empty() {
            return self.text.clone();
        }
        let (listed, rest) = others.split_at(others.len().min(self.max_listed));
        let more = match rest.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        format!("{} (likewise {}{more})", self.text, listed.join(", "))
    }
}
