//! `--autoscale`, `--autoscale-schedule` and the equivalent service labels.

use super::{ParseError, count, duration, fields};
use crate::ServiceSpec;
use crate::extension::{Autoscale, IdleAction, MetricTarget, MetricsEndpoint, ScheduledBounds};
use crate::schedule::Clock;
use crate::service::Labels;

/// Service labels for clients that cannot set `Swarmr.Autoscale`. They use the command-line syntax,
/// with schedules separated by `;`.
const LABEL: &str = "swarmr.autoscale";
const SCHEDULE_LABEL: &str = "swarmr.autoscale-schedule";

/// Parses settings such as
/// `min=2,max=20,cpu=60%,memory=70%,requests=100/s,metric=queue:30,metrics=:9090/metrics,scale-down-after=5m`
/// and applies them to `previous`. `cpu=off` removes one target, and `off` disables autoscaling.
pub fn autoscale(text: &str, previous: Option<Autoscale>) -> Result<Option<Autoscale>, ParseError> {
    if text == "off" {
        return Ok(None);
    }
    let mut autoscale = previous.unwrap_or_default();
    for field in fields(text)? {
        let setting = field.split_once('=');
        let (key, value) = setting.ok_or_else(|| parse_error(&field, "off, or KEY=VALUE,…"))?;
        let key = key.trim();
        let value = value.trim();
        let is_off = value == "off";
        match key {
            "min" => autoscale.min = Some(count(value)?),
            "max" => autoscale.max = count(value)?,
            "cpu" => autoscale.cpu_percent = unless_off(value, percent)?,
            "memory" => autoscale.memory_percent = unless_off(value, percent)?,
            "requests" => autoscale.requests_per_s = unless_off(value, requests_per_s)?,
            "metrics" => autoscale.metrics_from = unless_off(value, endpoint)?,
            "scale-down-after" => autoscale.scale_down_after = Some(duration(value)?),
            "idle" => autoscale.idle = idle_action(value)?,
            "metric" if is_off => autoscale.metrics.clear(),
            "metric" => set_metric(&mut autoscale.metrics, metric(value)?),
            _ => {
                return Err(parse_error(
                    &field,
                    "the keys min, max, cpu, memory, requests, metric, metrics, scale-down-after and idle",
                ));
            }
        }
    }
    Ok(Some(autoscale))
}

/// Parses a cron expression followed by the bounds that apply from then on, as in `0 8 * * mon-fri
/// min=10 zone=Europe/Rome`.
pub fn autoscale_schedule(text: &str) -> Result<ScheduledBounds, ParseError> {
    let mut schedule = ScheduledBounds::default();
    let mut cron = Vec::new();
    for word in text.split_whitespace() {
        match word.split_once('=') {
            None => cron.push(word),
            Some(("min", value)) => schedule.min = Some(count(value)?),
            Some(("max", value)) => schedule.max = Some(count(value)?),
            Some(("zone", value)) => value.clone_into(&mut schedule.time_zone),
            Some(_) => return Err(parse_error(word, "the keys min, max and zone")),
        }
    }
    schedule.cron = cron.join(" ");
    let clock = Clock::new(&schedule.cron, &schedule.time_zone);
    clock.map_err(|error| {
        parse_error(
            text,
            &format!("a schedule such as \"0 8 * * mon-fri min=10\": {error}"),
        )
    })?;
    if schedule.min.or(schedule.max).is_none() {
        return Err(parse_error(
            text,
            "min=COUNT, max=COUNT or both after the cron expression",
        ));
    }
    Ok(schedule)
}

impl ServiceSpec {
    /// Replaces the autoscaling settings with those in the service's autoscale labels, but only if
    /// these labels differ from the ones in `previous`.
    pub fn heed_autoscale_labels(&mut self, previous: &Labels) -> Result<(), ParseError> {
        let settings_of =
            |labels: &Labels| [LABEL, SCHEDULE_LABEL].map(|key| labels.get(key).cloned());
        let [settings, schedules] = settings_of(&self.labels);
        if settings_of(previous) == [settings.clone(), schedules.clone()] {
            return Ok(());
        }
        let mut autoscale = match settings {
            Some(text) => autoscale(&text, None)?,
            None => schedules.is_some().then(Autoscale::default),
        };
        if let (Some(autoscale), Some(text)) = (&mut autoscale, schedules) {
            let schedules = text.split(';').filter(|it| !it.trim().is_empty());
            autoscale.schedules = schedules
                .map(autoscale_schedule)
                .collect::<Result<_, _>>()?;
        }
        if autoscale.is_some() || self.swarmr.is_some() {
            self.swarmr.get_or_insert_default().autoscale = autoscale;
        }
        Ok(())
    }
}

fn parse_error(got: &str, allowed: &str) -> ParseError {
    ParseError::new("autoscale setting", got, allowed)
}

fn unless_off<T>(
    value: &str,
    parse: impl FnOnce(&str) -> Result<T, ParseError>,
) -> Result<Option<T>, ParseError> {
    match value {
        "off" => Ok(None),
        value => parse(value).map(Some),
    }
}

fn idle_action(text: &str) -> Result<IdleAction, ParseError> {
    match text {
        "stop" => Ok(IdleAction::Stop),
        "pause" => Ok(IdleAction::Pause),
        _ => Err(parse_error(text, "idle=stop or idle=pause")),
    }
}

fn percent(text: &str) -> Result<u64, ParseError> {
    let number = text.strip_suffix('%').unwrap_or(text).parse();
    number.map_err(|_| parse_error(text, "an integer percentage, such as 60%"))
}

fn requests_per_s(text: &str) -> Result<f64, ParseError> {
    number(text.strip_suffix("/s").unwrap_or(text)).ok_or_else(|| {
        parse_error(
            text,
            "new connections per second for each task, such as 100/s",
        )
    })
}

fn metric(text: &str) -> Result<MetricTarget, ParseError> {
    let parts = text.rsplit_once(':').filter(|(name, _)| !name.is_empty());
    let metric = parts.and_then(|(name, target)| {
        Some(MetricTarget {
            name: name.to_owned(),
            target: number(target)?,
        })
    });
    metric.ok_or_else(|| parse_error(text, "NAME:TARGET for each task, such as queue:30"))
}

fn set_metric(metrics: &mut Vec<MetricTarget>, metric: MetricTarget) {
    metrics.retain(|known| known.name != metric.name);
    metrics.push(metric);
}

/// Parses `:9090/metrics`. The path is optional.
fn endpoint(text: &str) -> Result<MetricsEndpoint, ParseError> {
    let parts = text.strip_prefix(':').map(|rest| match rest.find('/') {
        Some(slash) => rest.split_at(slash),
        None => (rest, ""),
    });
    let endpoint = parts.and_then(|(port, path)| {
        Some(MetricsEndpoint {
            port: port.parse().ok().filter(|port| *port > 0)?,
            path: path.to_owned(),
        })
    });
    endpoint.ok_or_else(|| parse_error(text, ":PORT/PATH in the container, such as :9090/metrics"))
}

fn number(text: &str) -> Option<f64> {
    let number = text.parse::<f64>().ok();
    number.filter(|number| number.is_finite() && *number > 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL_SETTINGS: &str = "min=2,max=20,cpu=60%,memory=70%,requests=100/s,metric=queue:30,\
                         metrics=:9090/metrics,scale-down-after=5m";

    #[test]
    fn given_settings_replace_existing_ones() {
        let whole = autoscale(ALL_SETTINGS, None).unwrap().unwrap();
        assert_eq!((whole.min, whole.max), (Some(2), 20));
        assert_eq!(
            (whole.cpu_percent, whole.memory_percent),
            (Some(60), Some(70))
        );
        assert_eq!(whole.requests_per_s, Some(100.0));
        assert_eq!((whole.metrics.len(), whole.metrics[0].target), (1, 30.0));
        let endpoint = whole.metrics_from.clone().unwrap();
        assert_eq!((endpoint.port, endpoint.path()), (9090, "/metrics"));
        assert_eq!(whole.scale_down_after().to_string(), "5m");
        let changed = autoscale("max=30,cpu=off,metric=queue:5", Some(whole.clone()));
        let expected = Autoscale {
            max: 30,
            cpu_percent: None,
            metrics: vec![MetricTarget {
                name: "queue".to_owned(),
                target: 5.0,
            }],
            ..whole.clone()
        };
        assert_eq!(changed, Ok(Some(expected)));
        assert_eq!(autoscale("off", Some(whole)), Ok(None));
    }

    #[test]
    fn idle_action_is_stored_only_if_it_is_not_the_default() {
        let pausing = autoscale("min=0,max=3,idle=pause", None).unwrap();
        let json = serde_json::to_string(&pausing).unwrap();
        assert_eq!(json, r#"{"Min":0,"Max":3,"Idle":"pause"}"#);
        let stopping = autoscale("idle=stop", pausing).unwrap();
        let json = serde_json::to_string(&stopping).unwrap();
        assert_eq!(json, r#"{"Min":0,"Max":3}"#);
    }

    #[test]
    fn invalid_setting_lists_the_valid_ones() {
        for (text, part) in [
            ("", "KEY=VALUE"),
            ("5", "KEY=VALUE"),
            ("max=many", "whole number"),
            ("cpu=60%%", "such as 60%"),
            ("requests=-1/s", "such as 100/s"),
            ("metric=queue", "such as queue:30"),
            ("metric=:30", "such as queue:30"),
            ("metrics=9090", "such as :9090/metrics"),
            ("metrics=:0/x", "such as :9090/metrics"),
            ("scale-down-after=5", "such as 10s"),
            ("idle=freeze", "idle=stop or idle=pause"),
            ("most=5", "the keys min, max"),
        ] {
            let error = autoscale(text, None).unwrap_err().to_string();
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }

    #[test]
    fn schedule_is_parsed_as_cron_and_bounds() {
        let schedule = autoscale_schedule("0 8 * * mon-fri min=10 zone=Europe/Rome").unwrap();
        assert_eq!(schedule.cron, "0 8 * * mon-fri");
        assert_eq!((schedule.min, schedule.max), (Some(10), None));
        assert_eq!(schedule.time_zone, "Europe/Rome");
        for (text, part) in [
            ("0 8 * * 1-5", "min=COUNT"),
            ("0 8 * * min=3", "got 4 fields"),
            ("@daily min=3 zone=Rome", "unknown time zone"),
            ("@daily least=3", "min, max and zone"),
        ] {
            let error = autoscale_schedule(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text:?}: {error}");
        }
    }

    #[test]
    fn autoscale_labels_apply_only_when_changed() {
        let labels = |text: &str| Labels::from([(LABEL.to_owned(), text.to_owned())]);
        let mut spec = ServiceSpec {
            labels: labels("max=5,cpu=60%"),
            ..ServiceSpec::default()
        };
        spec.labels.insert(
            SCHEDULE_LABEL.to_owned(),
            "@daily min=2; 0 8 * * * min=4".to_owned(),
        );
        spec.heed_autoscale_labels(&Labels::new()).unwrap();
        let known = spec.autoscale().cloned().unwrap();
        assert_eq!((known.max, known.schedules.len()), (5, 2));
        // The user then changes the settings directly and leaves the labels as they are.
        let extension = spec.swarmr.as_mut().unwrap();
        extension.autoscale.as_mut().unwrap().max = 9;
        let same = spec.labels.clone();
        spec.heed_autoscale_labels(&same).unwrap();
        assert_eq!(spec.autoscale().map(|it| it.max), Some(9));
        spec.labels.clear();
        spec.heed_autoscale_labels(&same).unwrap();
        assert_eq!(spec.autoscale(), None);
        spec.labels = labels("max=");
        let error = spec.heed_autoscale_labels(&same).unwrap_err().allowed;
        assert!(error.contains("a whole number"), "{error}");
    }
}
