//! Query parameters, with a record of which ones have been read.

use std::time::Duration;

use swarmr_http_server::Query;
use swarmr_kube_model::Status;
use swarmr_spec::parse;

#[derive(Debug)]
pub(crate) struct Params {
    query: Query,
    read: Vec<&'static str>,
}

impl Params {
    pub(crate) fn parse(query: Option<&str>) -> Self {
        Self {
            query: Query::parse(query),
            read: Vec::new(),
        }
    }

    pub(crate) fn all(&mut self, name: &'static str) -> Vec<String> {
        let values: Vec<String> = self.query.all(name).map(str::to_owned).collect();
        if !values.is_empty() {
            self.read.push(name);
        }
        values
    }

    /// Returns the first value, or an empty string.
    pub(crate) fn text(&mut self, name: &'static str) -> String {
        self.all(name).into_iter().next().unwrap_or_default()
    }

    pub(crate) fn flag(&mut self, name: &'static str) -> Result<Option<bool>, Status> {
        let value = self.all(name).into_iter().next();
        match value.map(|it| it.to_ascii_lowercase()).as_deref() {
            None => Ok(None),
            Some("" | "1" | "true") => Ok(Some(true)),
            Some("0" | "false") => Ok(Some(false)),
            Some(other) => Err(invalid(name, other, "true or false")),
        }
    }

    pub(crate) fn number(&mut self, name: &'static str) -> Result<Option<i64>, Status> {
        let value = self.text(name);
        let parsed = (!value.is_empty()).then(|| value.parse()).transpose();
        parsed.map_err(|_| invalid(name, &value, "a whole number"))
    }

    /// Returns the request's deadline, from `timeout` and `timeoutSeconds`. Zero means none.
    pub(crate) fn deadline(&mut self) -> Result<Option<Duration>, Status> {
        let text = self.text("timeout");
        let timeout = (!text.is_empty())
            .then(|| parse::duration(&text))
            .transpose();
        let timeout = timeout.map_err(|_| invalid("timeout", &text, "a duration such as 30s"))?;
        let seconds = self.number("timeoutSeconds")?.map(|seconds| {
            let parsed = u32::try_from(seconds).map(|it| Duration::from_secs(it.into()));
            let expected = "0 to 4294967295";
            parsed.map_err(|_| invalid("timeoutSeconds", &seconds.to_string(), expected))
        });
        let both = [timeout.map(|it| it.to_std()), seconds.transpose()?];
        Ok(both.into_iter().flatten().filter(|it| !it.is_zero()).min())
    }

    /// Returns a warning for each parameter that has not been read.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = String> {
        let unread = self.query.names().filter(|it| !self.read.contains(it));
        unread.map(|name| format!("the parameter {name:?} has no effect on this request"))
    }
}

fn invalid(name: &str, value: &str, expected: &str) -> Status {
    Status::bad_request(format!(
        "invalid value for the parameter {name}: got {value:?}, expected {expected}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parameters_that_were_not_read_cause_a_warning() {
        let mut params = Params::parse(Some("limit=5&limt=6"));
        assert_eq!(params.number("limit").unwrap(), Some(5));
        let expected = "the parameter \"limt\" has no effect on this request";
        assert_eq!(Vec::from_iter(params.warnings()), [expected]);
    }

    #[test]
    fn the_shorter_timeout_is_the_deadline() {
        let deadline = |query| Params::parse(Some(query)).deadline().map_err(|it| it.code);
        let seconds = |count| Ok(Some(Duration::from_secs(count)));
        assert_eq!(deadline("timeout=5m30s&timeoutSeconds=400"), seconds(330));
        assert_eq!(deadline("timeout=0s&timeoutSeconds=2"), seconds(2));
        assert_eq!(deadline(""), Ok(None));
        assert_eq!(deadline("timeout=soon"), Err(400));
        assert_eq!(deadline("timeoutSeconds=-1"), Err(400));
    }
}
