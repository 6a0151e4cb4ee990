/** Sets up the route prefix, versioning, validation and OpenAPI. Used by the example application and its tests. */
import { ValidationPipe, VersioningType, type INestApplication } from '@nestjs/common';
import { DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import { ADMIN_SECURITY } from '../../entries/admin.js';

export function setUpHttp(app: INestApplication): void {
  app.setGlobalPrefix('api', { exclude: ['metrics', 'health'] });
  app.enableVersioning({ type: VersioningType.URI });
  app.useGlobalPipes(new ValidationPipe({ whitelist: true, forbidNonWhitelisted: true, transform: true }));
  const description = new DocumentBuilder()
    .setTitle('Delivery orders')
    .setVersion('1')
    .addBearerAuth({ type: 'http' }, ADMIN_SECURITY)
    .build();
  SwaggerModule.setup('api/docs', app, () => SwaggerModule.createDocument(app, description));
}
