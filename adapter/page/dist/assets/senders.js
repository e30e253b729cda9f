import{r as s,j as t}from"./react.js";import{i as m}from"./page.js";import{C as u}from"./promql.js";const i={prometheus:["Prometheus",e=>`remote_write:
  - url: ${e}api/v1/write
    send_exemplars: true
    send_native_histograms: true`],sdk:["OpenTelemetry SDK",e=>`export OTEL_EXPORTER_OTLP_METRICS_ENDPOINT=${e}api/v1/otlp/v1/metrics
export OTEL_EXPORTER_OTLP_METRICS_PROTOCOL=http/protobuf`],collector:["OpenTelemetry Collector",e=>`exporters:
  otlp_http/herringbone:
    metrics_endpoint: ${e}api/v1/otlp/v1/metrics`],telegraf:["Telegraf",e=>`[[outputs.influxdb_v2]]
  urls = ["${e.slice(0,-1)}"]
  bucket = "telegraf"`],influx:["InfluxDB client",e=>`from influxdb_client import InfluxDBClient
from influxdb_client.client.write_api import SYNCHRONOUS

client = InfluxDBClient(url="${e.slice(0,-1)}", token="none", org="none")
client.write_api(write_options=SYNCHRONOUS).write("home", record="room,name=kitchen celsius=21.5")`],vmagent:["vmagent",e=>`vmagent -promscrape.config=prometheus.yml -remoteWrite.url=${e}api/v1/write`]},h=Object.keys(i).map(e=>[e,i[e][0]]);function _(){const{multiTenancy:e,tokenMode:n}=m(),[o,a]=s.useState("prometheus"),[c,l]=s.useState(""),r=i[o][1](new URL(".",location.href).href),p=async()=>{await navigator.clipboard.writeText(r),l(r)};return t.jsxs("div",{className:"senders",children:[t.jsx(u,{label:"Client",options:h,value:o,onChange:a}),t.jsx("pre",{className:"text",tabIndex:0,children:r}),navigator.clipboard&&t.jsx("button",{type:"button",onClick:()=>void p(),children:c===r?"Copied":"Copy"}),o==="prometheus"&&t.jsx("p",{className:"quiet",children:'Native histograms with custom buckets need remote write 2.0. See "Prometheus remote write" in the manual.'}),n&&t.jsx("p",{className:"quiet",children:"The client needs a token with write permission. Send it as a bearer token or as the basic auth password."}),e&&!n&&t.jsxs("p",{className:"quiet",children:["The client or your proxy must send the tenant in the ",t.jsx("code",{children:"X-Scope-OrgID"})," header."]})]})}export{_ as S};
