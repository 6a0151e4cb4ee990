# Builds the sample application for docker-compose.yml. The library itself is distributed as an npm package.
FROM node:24-bookworm-slim AS build
WORKDIR /app
COPY package.json package-lock.json ./
# The `prepare` script would build before the sources are copied.
RUN npm ci --ignore-scripts
COPY tsconfig.json ./
COPY scripts scripts
COPY src src
# The console build bundles this runbook.
COPY docs/operations.md docs/
RUN npm run build

FROM node:24-bookworm-slim
WORKDIR /app
ENV NODE_ENV=production
# Keep the development dependencies: they include NestJS and Mongoose, which the sample needs at runtime.
COPY --from=build /app/node_modules node_modules
COPY --from=build /app/package.json ./
COPY --from=build /app/dist dist
USER node
CMD ["node", "dist/main.js"]
