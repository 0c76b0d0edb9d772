import { config } from 'dotenv';
import { defineConfig } from 'prisma/config';

config();

export default defineConfig({
  schema: 'prisma/schema.prisma',
  datasource: { url: process.env['DATABASE_URL'] },
  experimental: { externalTables: true },
  tables: { external: ['public.nestjs_locked', 'public.nestjs_locked_fences'] },
});
