# An application on HTTP and HTTPS, and an authentication service that admits one cookie.
x-nginx: &nginx
  image: web:1
  command: [nginx, -c, /test.conf]
  configs:
    - {source: nginx, target: /test.conf}
  secrets: [certificate, key]

services:
  auth:
    <<: *nginx
  app:
    <<: *nginx
    x-swarmr:
      routes:
        - shop.test=80,compress,hsts,request-header=X-Team:blue,remove-response-header=Server
        - shop.test/admin=80,forward-auth=auth:9091/verify,forward-auth-header=Remote-User
        - shop.test/limited=80,rate-limit=1/h
        - shop.test/secure=443,backend-tls=ca:certificate,backend-name=app.internal
        - shop.test/impostor=443,backend-tls=ca:certificate,backend-name=other.internal
        - www.shop.test,redirect-to=shop.test

secrets:
  certificate:
    file: certificate.pem
  key:
    file: key.pem

configs:
  nginx:
    content: |
      daemon off;
      user www-data;
      pid /run/nginx.pid;
      error_log stderr;
      load_module /usr/lib/nginx/modules/ngx_http_echo_module.so;
      events {}
      http {
          access_log off;
          default_type text/plain;
          server {
              listen 80;
              listen 443 ssl;
              ssl_certificate /run/secrets/certificate;
              ssl_certificate_key /run/secrets/key;
              location / {
                  echo "$$scheme $$request_uri team=$$http_x_team user=$$http_remote_user client=$$http_x_real_ip";
              }
          }
          server {
              listen 9091;
              add_header Remote-User ann;
              if ($$cookie_session = good) { return 204; }
              return 401 "sign in for $$http_x_forwarded_uri";
          }
      }
